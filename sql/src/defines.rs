//! The flag `--define`, which scripts and tests share.

use ottla_cli::{Error, Result};
use ottla_sql_dialect::Variables;

#[derive(Debug, clap::Args)]
#[command(about = None, long_about = None)]
pub(crate) struct Defines {
    /// Define a variable, which replaces `${NAME}` in the statements
    #[arg(short, long, value_name = "NAME=VALUE")]
    define: Vec<String>,
}

impl Defines {
    pub(crate) fn variables(&self) -> Result<Variables> {
        let mut variables = Variables::default();
        for definition in &self.define {
            let Some((name, value)) = definition.split_once('=') else {
                return Err(Error::usage("--define takes NAME=VALUE"));
            };
            let defined = variables.set(name, Some(value));
            defined.map_err(|why| Error::usage(why).within("--define"))?;
        }
        Ok(variables)
    }
}
