"""Parts on indexes: ordered and inverted ones, and those of vectors."""
