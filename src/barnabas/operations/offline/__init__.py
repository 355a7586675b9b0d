"""Tools that inspect, repair, convert or prepare a data directory without going through a broker."""
