package sasl

import (
	"context"
	"crypto/hmac"
	"crypto/subtle"
	"encoding/base64"
	"strings"

	"github.com/xdg-go/scram"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// scramExchange is RFC 5802 without channel binding.
type scramExchange struct {
	verifier                 Verifier
	conversation             *scram.ServerConversation
	credential               auth.Credential
	clientFirst, serverFirst string
}

func newSCRAM(mechanism auth.SCRAM, v Verifier) Exchange {
	s := &scramExchange{verifier: v}
	server, _ := scram.HashGeneratorFcn(mechanism.Hash).NewServer(func(user string) (scram.StoredCredentials, error) { // never fails
		c := v.Credential(auth.CredentialID{User: user, Mechanism: mechanism})
		s.credential = c
		return scram.StoredCredentials{
			Salt: string(c.Salt), Iters: c.Iterations, StoredKey: c.StoredKey, ServerKey: c.ServerKey,
		}, nil
	})
	s.conversation = server.NewConversation()
	return s
}

// Step implements [Exchange].
func (s *scramExchange) Step(ctx context.Context, message []byte) (Result, error) {
	if s.serverFirst == "" {
		return s.step(message) // the first message has no proof
	}
	r := Result{User: s.conversation.Username()}
	err := s.verifier.Attempt(ctx, r.User, func(context.Context) (err error) {
		r, err = s.step(message)
		return err
	})
	return r, err
}

func (s *scramExchange) step(message []byte) (Result, error) {
	c := s.conversation
	reply, err := c.Step(string(message))
	r := Result{User: c.Username()}
	switch {
	case reply == scram.ErrInvalidProof:
		return r, ErrInvalidCredentials
	case err != nil && s.serverFirst != "":
		r.Reply, err = s.verifyRepeatedNonce(string(message))
		r.Done = err == nil
		return r, err
	case err != nil:
		return r, errMalformed
	case c.AuthzID() != "" && c.AuthzID() != r.User:
		return r, errImpersonation
	case !c.Done():
		s.clientFirst, s.serverFirst = string(message), reply
	}
	r.Reply, r.Done = []byte(reply), c.Valid()
	return r, nil
}

// verifyRepeatedNonce accepts the final message of older librdkafka, as in the kcat of Debian 12, which repeats the client's nonce
// in front of the combined one. The proof still covers the server's nonce, so it cannot be replayed.
func (s *scramExchange) verifyRepeatedNonce(clientFinal string) (serverFinal []byte, err error) {
	bare, plainHeader := strings.CutPrefix(s.clientFirst, "n,,")
	_, clientNonce, _ := strings.Cut(bare, ",r=")
	nonce, _, _ := strings.Cut(strings.TrimPrefix(s.serverFirst, "r="), ",")
	unproven := "c=biws,r=" + clientNonce + nonce
	encoded, found := strings.CutPrefix(clientFinal, unproven+",p=")
	proof, err := base64.StdEncoding.DecodeString(encoded)
	c := s.credential
	if !plainHeader || !found || err != nil || len(proof) != len(c.StoredKey) {
		return nil, errMalformed
	}
	sign := func(key []byte) []byte {
		mac := hmac.New(c.Mechanism.Hash, key)
		mac.Write([]byte(bare + "," + s.serverFirst + "," + unproven))
		return mac.Sum(nil)
	}
	subtle.XORBytes(proof, proof, sign(c.StoredKey)) // yields the client key
	stored := c.Mechanism.Hash()
	stored.Write(proof)
	if !hmac.Equal(stored.Sum(nil), c.StoredKey) {
		return nil, ErrInvalidCredentials
	}
	return base64.StdEncoding.AppendEncode([]byte("v="), sign(c.ServerKey)), nil
}
