package server

import "net"

// PostgresListener returns the flags that open a server's PostgreSQL listener on a free port, and the environment in which libpq and
// other drivers connect to it.
func PostgresListener() (flags, env []string, _ error) {
	address, err := FreeAddr()
	if err != nil {
		return nil, nil, err
	}
	host, port, err := net.SplitHostPort(address)
	return []string{"--postgres-listen", address}, []string{"PGHOST=" + host, "PGPORT=" + port, "PGUSER=ana", "PGDATABASE=tidemark"}, err
}
