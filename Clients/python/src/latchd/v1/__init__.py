"""The generated messages and stubs of `latchd.v1`, for calls that this package does not make."""
