"""Reads the tables of PostgreSQL, MySQL and SQLite databases."""
