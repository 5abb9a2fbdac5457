//! The command line as a function, for the binary and for packages of other languages that bring the command `ottla`. In: arguments, the
//! program's name first. Out: an exit code: 0 when it ended as asked, 1 when something broke or a directory is damaged, 2 when what was
//! asked for cannot be done; then one sentence on standard error.

use std::ffi::OsString;
use std::io::{self, Write};

use clap::Parser;
use ottla_runtime::node::Failure;

use crate::arguments::{Arguments, Command, Log};
use crate::check::check;
use crate::dump::dump;
use crate::serve::serve;

/// Does what the command line says. It belongs to the whole process: signals and standard error are its own meanwhile.
pub fn run(arguments: impl IntoIterator<Item = impl Into<OsString> + Clone>) -> u8 {
    let arguments = match Arguments::try_parse_from(arguments) {
        Ok(arguments) => arguments,
        Err(page) => {
            // Nobody may read it; the exit code tells.
            let _ = page.print();
            return u8::try_from(page.exit_code()).unwrap_or(2);
        }
    };
    let ended = match arguments.command {
        Command::Serve(flags) => serve(&flags).map(|()| true),
        Command::Check(flags) => {
            let mut out = io::BufWriter::new(io::stdout().lock());
            check(&flags.dirs, &mut out)
        }
        Command::Log(Log::Dump(flags)) => {
            let mut out = io::BufWriter::new(io::stdout().lock());
            dump(&flags.files, flags.json, &mut out)
        }
    };
    let (sentence, code) = match ended {
        Ok(sound) => return u8::from(!sound),
        Err(Failure::Misuse(sentence)) => (sentence, 2),
        Err(Failure::Broken(sentence)) => (sentence, 1),
    };
    let mut errors = io::stderr().lock();
    for line in sentence.lines() {
        // Where it cannot be said, the exit code tells.
        let _ = writeln!(errors, "ottla: {line}");
    }
    code
}
