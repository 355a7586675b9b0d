"""What an operator runs beside or against a broker. No package of the broker imports any of it."""
