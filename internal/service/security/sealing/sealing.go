// Package sealing encrypts the credentials with which mirrors and captures log in to their sources. The metadata is copied to
// backups and to the object store, so credentials in it are encrypted with AES-GCM, under a key that is in neither.
package sealing

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
)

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

// Seal encrypts plain. The result opens only with the same associated data, which should name the addresses that a login goes to.
func Seal(key string, plain, associated []byte) ([]byte, error) {
	aead, err := newCipher(key)
	if err != nil {
		return nil, err
	}
	return aead.Seal(nil, nil, plain, associated), nil
}

// Open decrypts the result of [Seal] with whichever of the keys fits, and reports whether one does.
func Open(keys []string, sealed, associated []byte) (plain []byte, opened bool) {
	for _, key := range keys {
		aead, err := newCipher(key)
		if err != nil {
			continue
		}
		if plain, err := aead.Open(nil, nil, sealed, associated); err == nil {
			return plain, true
		}
	}
	return nil, false
}
