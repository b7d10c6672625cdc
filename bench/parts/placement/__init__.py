"""Parts on where rows are put: layouts, and regions."""
