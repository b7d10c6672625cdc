"""Schemas, data and client scripts."""
