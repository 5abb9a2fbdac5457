"""The generators behind scripts/reference, one for each page."""
