package config

import "fmt"

// minMirrorSecret is the length below which a copy of the metadata would be enough to guess the secret.
const minMirrorSecret = 20

func mirrorKeys() []key {
	k := textKey("mirror-secret", Text, func(s *Server) *string { return &s.MirrorSecret }, "",
		"A random text that encrypts the credentials of mirrors and captures in the metadata, the same on every node; a single node makes its own by default.")
	set := k.set
	k.set = func(s *Server, text string) error {
		if text != "" && len(text) < minMirrorSecret {
			return fmt.Errorf("expected at least %d random characters", minMirrorSecret)
		}
		return set(s, text)
	}
	k.show = func(s *Server) string {
		if s.MirrorSecret == "" {
			return ""
		}
		return hidden
	}
	k.secret = true
	return []key{k}
}
