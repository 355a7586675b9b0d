"""The rules that turn evidence into findings. Each is a function of a `Case`, and changes nothing."""
