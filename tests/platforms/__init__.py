"""Other suites, run again with the system calls of macOS and the disk rules of Windows."""
