"""The implementation of `./test`. Each module in `stages` defines the stages of one subject."""
