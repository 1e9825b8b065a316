package config

import (
	"errors"
	"net/netip"
	"strings"
)

// hostKey is an IP address or a host name, or empty.
func hostKey(name string, field func(*Server) *string, doc string) key {
	return newKey(name, Text, doc, func(s *Server, text string) error {
		*field(s) = text
		if _, err := netip.ParseAddr(text); err != nil && strings.ContainsAny(text, ":/[], ") {
			return errors.New("expected one host without a protocol or a port, such as 0.0.0.0")
		}
		return nil
	}, func(s *Server) string { return *field(s) }, "")
}
