"""One module per API of a broker, and the code that several of them share."""
