package auth

import (
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"errors"
	"fmt"
	"hash"
	"unicode/utf8"
)

// SCRAM is a SCRAM mechanism. The values are defined by the Kafka protocol.
type SCRAM int8

// The SCRAM mechanisms.
const (
	SHA256 SCRAM = 1
	SHA512 SCRAM = 2
)

// SCRAMs lists the SCRAM mechanisms.
func SCRAMs() [2]SCRAM { return [2]SCRAM{SHA256, SHA512} }

func (m SCRAM) String() string { return enumName(int8(m), "SCRAM-SHA-256", "SCRAM-SHA-512") }

// Valid reports whether the mechanism is known.
func (m SCRAM) Valid() bool { return m == SHA256 || m == SHA512 }

// Hash returns a new hash of the mechanism.
func (m SCRAM) Hash() hash.Hash {
	if m == SHA512 {
		return sha512.New()
	}
	return sha256.New()
}

// Kafka's bounds on the iterations of a credential.
const (
	MinIterations = 4096
	MaxIterations = 16384
)

const maxSaltBytes = 1024

// CredentialID names a credential. A user has at most one for each mechanism.
type CredentialID struct {
	User      string
	Mechanism SCRAM
}

// Credential is the salted hash of a password, as RFC 5802 stores it.
type Credential struct {
	CredentialID
	Iterations                 int
	Salt, StoredKey, ServerKey []byte
}

// Credentials holds the credentials of all users. It is immutable once shared.
type Credentials map[CredentialID]Credential

// HasUser reports whether a user has any credential.
func (cs Credentials) HasUser(user string) bool {
	for _, m := range SCRAMs() {
		if _, ok := cs[CredentialID{user, m}]; ok {
			return true
		}
	}
	return false
}

// NewCredential hashes a password with a random salt.
func NewCredential(id CredentialID, password string) (Credential, error) {
	return Credential{CredentialID: id, Iterations: MinIterations, Salt: []byte(rand.Text())}.withPassword(password)
}

// withPassword hashes the password as it is: Kafka and its clients apply no SASLprep.
func (c Credential) withPassword(password string) (Credential, error) {
	salted, err := pbkdf2.Key(c.Mechanism.Hash, password, c.Salt, c.Iterations, c.Mechanism.Hash().Size())
	return c.WithSaltedPassword(salted), err
}

// WithSaltedPassword returns the credential with the keys that derive from a salted password.
func (c Credential) WithSaltedPassword(salted []byte) Credential {
	key := func(label string) []byte {
		mac := hmac.New(c.Mechanism.Hash, salted)
		mac.Write([]byte(label))
		return mac.Sum(nil)
	}
	stored := c.Mechanism.Hash()
	stored.Write(key("Client Key"))
	c.StoredKey, c.ServerKey = stored.Sum(nil), key("Server Key")
	return c
}

// Matches reports whether the credential was derived from a password. It takes milliseconds.
func (c Credential) Matches(password string) bool {
	derived, err := c.withPassword(password)
	return err == nil && hmac.Equal(derived.StoredKey, c.StoredKey)
}

// Validate reports why the credential cannot be stored.
func (c Credential) Validate() error {
	switch size := c.Mechanism.Hash().Size(); {
	case c.User == "" || len(c.User) > maxText || !utf8.ValidString(c.User):
		return fmt.Errorf("a user name is UTF-8 of 1 to %d bytes", maxText)
	case !c.Mechanism.Valid():
		return errors.New("unknown SCRAM mechanism")
	case c.Iterations < MinIterations || c.Iterations > MaxIterations:
		return fmt.Errorf("iterations must be from %d to %d", MinIterations, MaxIterations)
	case len(c.Salt) == 0 || len(c.Salt) > maxSaltBytes:
		return fmt.Errorf("a salt has 1 to %d bytes", maxSaltBytes)
	case len(c.StoredKey) != size || len(c.ServerKey) != size:
		return fmt.Errorf("the keys of %s have %d bytes", c.Mechanism, size)
	}
	return nil
}
