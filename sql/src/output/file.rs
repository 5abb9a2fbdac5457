//! The file of `--output`. It replaces an existing file only once it is complete.

use std::fmt::Display;
use std::fs::{File, Permissions};
use std::io::{BufWriter, ErrorKind, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use datafusion::arrow::array::RecordBatch;
use ottla_cli::{Error, Result};
use ottla_sql_sink::ParquetWriter;
use tempfile::NamedTempFile;

pub(super) struct OutputFile {
    path: PathBuf,
    /// Dropping it deletes the incomplete file.
    staged: NamedTempFile,
    parquet: Option<ParquetWriter<BufWriter<File>>>,
}

fn unwritable(path: &Path, why: impl Display) -> Error {
    Error::failed(format!("cannot write {}: {why}", path.display()))
}

impl OutputFile {
    pub(super) fn create(path: &Path) -> Result<OutputFile> {
        let directory = path.parent().filter(|it| !it.as_os_str().is_empty());
        // An existing file keeps its mode. The umask applies in both cases.
        let mode = path
            .metadata()
            .map_or(Permissions::from_mode(0o666), |it| it.permissions());
        let staged = tempfile::Builder::new()
            .prefix(".ottla-sql-")
            .permissions(mode)
            .tempfile_in(directory.unwrap_or(Path::new(".")));
        Ok(OutputFile {
            path: path.to_owned(),
            staged: staged.map_err(|why| match why.kind() {
                ErrorKind::NotFound => unwritable(path, "its directory does not exist"),
                // The error itself would name the temporary file.
                kind => unwritable(path, kind),
            })?,
            parquet: None,
        })
    }

    pub(super) fn write_text(&mut self, text: &str) -> Result {
        let written = self.staged.as_file_mut().write_all(text.as_bytes());
        written.map_err(|why| unwritable(&self.path, why))
    }

    pub(super) fn write_parquet(&mut self, rows: &RecordBatch) -> Result {
        let path = &self.path;
        let writer = match &mut self.parquet {
            Some(writer) => writer,
            none => {
                let file = self.staged.as_file().try_clone();
                let file = BufWriter::new(file.map_err(|why| unwritable(path, why))?);
                let writer = ParquetWriter::new(file, rows.schema_ref());
                none.insert(writer.map_err(|why| unwritable(path, why))?)
            }
        };
        writer.write(rows).map_err(|why| unwritable(path, why))
    }

    /// Completes the file, and returns its path.
    pub(super) fn publish(self) -> Result<PathBuf> {
        let OutputFile {
            path,
            staged,
            parquet,
        } = self;
        if let Some(writer) = parquet {
            writer.finish().map_err(|why| unwritable(&path, why))?;
        }
        staged
            .as_file()
            .sync_all()
            .map_err(|why| unwritable(&path, why))?;
        staged
            .persist(&path)
            .map_err(|why| unwritable(&path, why.error))?;
        Ok(path)
    }
}
