package policy

import (
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/quota"
)

// Each item is one key of the metadata log, so concurrent changes need no coordination. ID is 32 hex digits of the SHA-256 of
// the item's identity, because names may be longer than keys. Enumerations have the numbers of the Kafka protocol.
//
//	key                     value: {"version":1,"data":DATA}
//	security/acl/ID         {"type":2,"name":"t","pattern":3,"principal":"User:a","host":"*","operation":3,"permission":3}
//	security/credential/ID  {"user":"a","mechanism":1,"iterations":4096,"salt":B64,"stored_key":B64,"server_key":B64}
//	security/user/ID        {"user":"a","id":TEXT}   random, and new each time the user is created; older versions ignore it
//	security/super/ID       {"user":"a"}
//	security/quota/ID       {"user":{"name":"a"},"client_id":{"default":true},"key":"producer_byte_rate","limit":1024}
//	security/node/N         {"node":N,"keys":[B64,...]}   Ed25519 public keys, newest first
//	security/token/ID       a [Token]
const (
	aclPrefix        = "security/acl/"
	credentialPrefix = "security/credential/"
	userPrefix       = "security/user/"
	superPrefix      = "security/super/"
	quotaPrefix      = "security/quota/"
	nodePrefix       = "security/node/"
	tokenPrefix      = "security/token/"

	formatVersion = 1
)

// IsSecret reports whether the value of a metadata key must not be shown.
func IsSecret(key string) bool {
	return strings.HasPrefix(key, credentialPrefix) || strings.HasPrefix(key, tokenPrefix)
}

type record interface {
	key() string
	validate() error
}

type envelope[T any] struct {
	Version int `json:"version"`
	Data    T   `json:"data"`
}

func hashedKey(prefix string, identity ...any) string {
	text, _ := json.Marshal(identity) // strings and integers only
	sum := sha256.Sum256(text)
	return fmt.Sprintf("%s%x", prefix, sum[:16])
}

// decode parses a value. Its errors quote nothing of it.
func decode[R record](value []byte) (R, error) {
	var e envelope[R]
	err := json.Unmarshal(value, &e)
	switch {
	case e.Version != formatVersion && e.Version != 0:
		return e.Data, fmt.Errorf("it has format version %d, and this server reads version %d", e.Version, formatVersion)
	case err != nil || e.Version == 0:
		return e.Data, errors.New("the value is corrupt")
	}
	return e.Data, e.Data.validate()
}

// batch collects commands. A record that could not be read back sets err instead.
type batch struct {
	commands []meta.Command
	err      error
}

func (b *batch) put(r record) {
	value, err := json.Marshal(envelope[record]{formatVersion, r})
	if err = errors.Join(err, r.validate()); err != nil {
		b.err = err
		return
	}
	b.commands = append(b.commands, meta.PutKv{Key: r.key(), Value: value})
}

func (b *batch) remove(r record) { b.commands = append(b.commands, meta.DeleteKv{Key: r.key()}) }

type aclRecord struct {
	Type       auth.ResourceType `json:"type"`
	Name       string            `json:"name"`
	Pattern    auth.PatternType  `json:"pattern"`
	Principal  string            `json:"principal"`
	Host       string            `json:"host"`
	Operation  auth.Operation    `json:"operation"`
	Permission auth.Permission   `json:"permission"`
}

func (r aclRecord) key() string     { return hashedKey(aclPrefix, r) }
func (r aclRecord) validate() error { return auth.ACL(r).Validate() }

type credentialRecord struct {
	User       string     `json:"user"`
	Mechanism  auth.SCRAM `json:"mechanism"`
	Iterations int        `json:"iterations"`
	Salt       []byte     `json:"salt"`
	StoredKey  []byte     `json:"stored_key"`
	ServerKey  []byte     `json:"server_key"`
}

func (r credentialRecord) key() string     { return hashedKey(credentialPrefix, r.User, r.Mechanism) }
func (r credentialRecord) validate() error { return r.credential().Validate() }

func (r credentialRecord) credential() auth.Credential {
	return auth.Credential{
		User: r.User, Mechanism: r.Mechanism,
		Iterations: r.Iterations, Salt: r.Salt, StoredKey: r.StoredKey, ServerKey: r.ServerKey,
	}
}

type userRecord struct {
	User string `json:"user"`
	ID   string `json:"id"`
}

func (r userRecord) key() string   { return hashedKey(userPrefix, r.User) }
func (userRecord) validate() error { return nil }

type superRecord struct {
	User string `json:"user"`
}

func (r superRecord) key() string   { return hashedKey(superPrefix, r.User) }
func (superRecord) validate() error { return nil }

type quotaRecord struct {
	quota.Entity
	Key   string  `json:"key"`
	Limit float64 `json:"limit"`
}

func (r quotaRecord) key() string { return hashedKey(quotaPrefix, r.Entity, r.Key) }

func (r quotaRecord) validate() error {
	kind, err := quota.ParseKind(r.Key)
	if err != nil {
		return err
	}
	return kind.Validate(r.Limit)
}

type nodeRecord struct {
	Node int32               `json:"node"`
	Keys []ed25519.PublicKey `json:"keys"`
}

func (r nodeRecord) key() string { return nodePrefix + strconv.Itoa(int(r.Node)) }

func (r nodeRecord) validate() error {
	for _, k := range r.Keys {
		if len(k) != ed25519.PublicKeySize {
			return errors.New("a key is not an Ed25519 public key")
		}
	}
	return nil
}
