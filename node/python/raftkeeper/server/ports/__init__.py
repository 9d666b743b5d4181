"""What the client, peer and admin ports have in common. Nothing here knows the protocol that a port speaks.

listening           binds ports and accepts connections
tls                 builds the TLS configuration of every port
certificate_check   checks a member's certificate before it is used
reloading_files     reloads certificates, tokens and secrets when their files change
"""
