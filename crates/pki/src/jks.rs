//! Reads Java's JKS format.
//!
//! A file is a magic number, a version, a count, the entries, and a SHA-1 digest over the password
//! and everything before it. As in Java, the digest is checked only if there is a password.

use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA1_OUTPUT_LEN, digest};

use crate::asn1::Malformed;
use crate::contents::{Contents, Password, StoredKey};

pub const MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];
const PRIVATE_KEY: usize = 1;
const TRUSTED_CERTIFICATE: usize = 2;
/// A constant of the format that is part of the digest.
const DIGEST_SALT: &[u8] = b"Mighty Aphrodite";

pub fn parse(bytes: &[u8], password: Password<'_>) -> Result<Contents, String> {
    let mut input = Input(bytes);
    let contents = entries(&mut input)?;
    let covered = &bytes[..bytes.len() - input.0.len()];
    let stored = input.take(SHA1_OUTPUT_LEN)?;
    if password.value.is_some() {
        let message = [&password.utf16(), DIGEST_SALT, covered].concat();
        if digest(&SHA1_FOR_LEGACY_USE_ONLY, &message).as_ref() != stored {
            return Err(password.rejected("the JKS file"));
        }
    }
    Ok(contents)
}

fn entries(input: &mut Input<'_>) -> Result<Contents, Malformed> {
    input.take(MAGIC.len())?;
    let version = input.number(4)?;
    if !matches!(version, 1 | 2) {
        return Err(Malformed);
    }
    let mut contents = Contents::default();
    for _ in 0..input.number(4)? {
        let kind = input.number(4)?;
        let alias = Some(String::from_utf8_lossy(input.sized(2)?).into_owned());
        let _created = input.take(8)?;
        match kind {
            PRIVATE_KEY => {
                let der = input.sized(4)?.to_vec();
                contents.keys.push(StoredKey { alias, der });
                for position in 0..input.number(4)? {
                    let certificate = input.certificate(version)?;
                    // Java trusts a key's own certificate, but not the rest of its chain.
                    if position == 0 {
                        contents.trusted.push(certificate.clone());
                    }
                    contents.certificates.push(certificate);
                }
            }
            TRUSTED_CERTIFICATE => contents.trusted.push(input.certificate(version)?),
            _ => return Err(Malformed),
        }
    }
    Ok(contents)
}

struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    fn take(&mut self, count: usize) -> Result<&'a [u8], Malformed> {
        self.0.split_off(..count).ok_or(Malformed)
    }

    fn number(&mut self, width: usize) -> Result<usize, Malformed> {
        let digits = self.take(width)?.iter();
        Ok(digits.fold(0, |sum, digit| sum << 8 | usize::from(*digit)))
    }

    /// Bytes after a length of `width` bytes.
    fn sized(&mut self, width: usize) -> Result<&'a [u8], Malformed> {
        let length = self.number(width)?;
        self.take(length)
    }

    fn certificate(&mut self, version: usize) -> Result<Vec<u8>, Malformed> {
        if version == 2 {
            let _type = self.sized(2)?;
        }
        Ok(self.sized(4)?.to_vec())
    }
}
