//! The flags with which `produce` and `consume` convert binary keys and values.

use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use ottla_operations::records::{DataType, DataTypes};

#[derive(Args, Debug)]
#[command(about = None, long_about = None)]
pub(super) struct TypeFlags {
    /// The keys are stored as big-endian integers, or are any bytes with hexadecimal as their text
    #[arg(long, value_name = "TYPE", value_parser = parser())]
    key_type: Option<DataType>,
    /// Like --key-type, for values
    #[arg(long, value_name = "TYPE", value_parser = parser())]
    value_type: Option<DataType>,
}

fn parser() -> impl TypedValueParser<Value = DataType> {
    PossibleValuesParser::new(DataType::NAMES).try_map(|it| it.parse::<DataType>())
}

impl TypeFlags {
    pub(super) fn selected(&self) -> DataTypes {
        DataTypes {
            key: self.key_type,
            value: self.value_type,
        }
    }
}
