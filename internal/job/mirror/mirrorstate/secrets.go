package mirrorstate

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/mirrorapi"
	"github.com/tidemark-io/tidemark/internal/service/security/sealing"
)

// associatedData binds the secrets to the addresses: whoever can change the metadata cannot redirect a login.
func (m *Mirror) associatedData() []byte {
	return []byte(m.Name + "\n" + strings.Join(m.Spec.Servers, ",") + "\n" + m.Spec.Registry)
}

// SetSecrets replaces the secrets, after the name and the addresses were set. key is called only if some are confidential.
func (m *Mirror) SetSecrets(s *mirrorapi.Secrets, key func() (string, error)) error {
	if !s.Confidential() {
		m.Sealed, m.Public = nil, *s
		return nil
	}
	secret, err := key()
	if err != nil {
		return err
	}
	plain, err := json.Marshal(s)
	if err != nil {
		return err
	}
	m.Public = mirrorapi.Secrets{}
	m.Sealed, err = sealing.Seal(secret, plain, m.associatedData())
	return err
}

// Secrets decrypts the secrets with whichever of the keys fits.
func (m *Mirror) Secrets(keys []string) (*mirrorapi.Secrets, error) {
	s := m.Public
	if m.Sealed == nil {
		return &s, nil
	}
	if plain, opened := sealing.Open(keys, m.Sealed, m.associatedData()); opened {
		return &s, json.Unmarshal(plain, &s)
	}
	return nil, fmt.Errorf("the source's credentials were encrypted with another key: set mirror-secret as it was, or run "+
		"'tidemark mirror resume %s --source-config FILE'", m.Name)
}
