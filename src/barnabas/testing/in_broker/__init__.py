"""The part of the test kit that runs in a broker's process, or in another process forked like one."""
