"""Packs a built `ottla-sql` for `scripts/release`.

The archive and the wheel have the same program, because it takes an hour to compile. maturin would
compile it again, and the wheel is only that file and three of metadata.
"""

import base64
import hashlib
import zipfile
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent


def pack_wheel(program: Path, version: str, platforms: list[str], out: Path) -> Path:
    """Writes a wheel from which pip installs `program` beside the `ottla` command."""
    name = f"ottla_sql-{version}"
    tags = "".join(f"Tag: py3-none-{it}\n" for it in platforms)
    metadata = (f"Metadata-Version: 2.4\nName: ottla-sql\nVersion: {version}\n"
                "Summary: The program behind `ottla sql` and `ottla iceberg`\nLicense-Expression: Apache-2.0\nLicense-File: LICENSE\n")
    files = {
        f"{name}.data/scripts/ottla-sql": program.read_bytes(),
        f"{name}.dist-info/licenses/LICENSE": (ROOT / "LICENSE").read_bytes(),
        f"{name}.dist-info/METADATA": metadata.encode(),
        f"{name}.dist-info/WHEEL": f"Wheel-Version: 1.0\nGenerator: scripts/release\nRoot-Is-Purelib: false\n{tags}".encode(),
    }
    record = f"{name}.dist-info/RECORD"
    lines = [f"{path},sha256={base64.urlsafe_b64encode(hashlib.sha256(data).digest()).rstrip(b'=').decode()},{len(data)}\n"
             for path, data in files.items()]
    files[record] = "".join([*lines, f"{record},,\n"]).encode()
    wheel = out / f"{name}-py3-none-{'.'.join(platforms)}.whl"
    with zipfile.ZipFile(wheel, "w") as archive:
        for path, data in files.items():
            entry = zipfile.ZipInfo(path)
            entry.external_attr = (0o100755 if "/scripts/" in path else 0o100644) << 16
            archive.writestr(entry, data, zipfile.ZIP_DEFLATED)
    return wheel
