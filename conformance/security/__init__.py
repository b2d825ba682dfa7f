"""TLS, logins and tokens of the real binary. All servers and clients use the loopback interface."""
