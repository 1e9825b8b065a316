package mirrorstate

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/tidemark-io/tidemark/internal/mirror/mirrorapi"
)

// The metadata is copied to backups and to the object store, so credentials in it are encrypted with AES-GCM, under a key that is
// in neither. The addresses are authenticated with them: whoever can change the metadata cannot redirect a login.

func newCipher(secret string) (cipher.AEAD, error) {
	key, err := hkdf.Key(sha256.New, []byte(secret), nil, "tidemark mirror credentials 1", 32)
	if err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}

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
	aead, err := newCipher(secret)
	if err != nil {
		return err
	}
	plain, err := json.Marshal(s)
	if err != nil {
		return err
	}
	m.Sealed, m.Public = aead.Seal(nil, nil, plain, m.associatedData()), mirrorapi.Secrets{}
	return nil
}

// Secrets decrypts the secrets with whichever of the keys fits.
func (m *Mirror) Secrets(keys []string) (*mirrorapi.Secrets, error) {
	s := m.Public
	if m.Sealed == nil {
		return &s, nil
	}
	for _, secret := range keys {
		aead, err := newCipher(secret)
		if err != nil {
			return nil, err
		}
		if plain, err := aead.Open(nil, nil, m.Sealed, m.associatedData()); err == nil {
			return &s, json.Unmarshal(plain, &s)
		}
	}
	return nil, fmt.Errorf("the source's credentials were encrypted with another key: set mirror-secret as it was, or run "+
		"'tidemark mirror resume %s --source-config FILE'", m.Name)
}
