package sasl

import (
	"context"
	"errors"

	"github.com/xdg-go/scram"

	"github.com/tidemark-io/tidemark/internal/auth"
)

// scramExchange is RFC 5802 without channel binding.
type scramExchange struct{ conversation *scram.ServerConversation }

var errNonce = errors.New("the final SCRAM message has a wrong nonce or proof length (librdkafka before 2.6.1 sends a wrong nonce)")

func newSCRAM(mechanism auth.SCRAM, v Verifier) Exchange {
	server, _ := scram.HashGeneratorFcn(mechanism.Hash).NewServer(func(user string) (scram.StoredCredentials, error) { // never fails
		c := v.Credential(auth.CredentialID{User: user, Mechanism: mechanism})
		return scram.StoredCredentials{
			KeyFactors: scram.KeyFactors{Salt: string(c.Salt), Iters: c.Iterations}, StoredKey: c.StoredKey, ServerKey: c.ServerKey,
		}, nil
	})
	return scramExchange{server.NewConversation()}
}

// Step implements [Exchange].
func (s scramExchange) Step(_ context.Context, message []byte) (Result, error) {
	c := s.conversation
	reply, err := c.Step(string(message))
	r := Result{User: c.Username()}
	switch {
	case reply == scram.ErrInvalidProof:
		return r, ErrInvalidCredentials
	case reply == scram.ErrOtherError:
		return r, errNonce
	case err != nil:
		return r, errMalformed
	case c.AuthzID() != "" && c.AuthzID() != r.User:
		return r, errImpersonation
	}
	r.Reply, r.Done = []byte(reply), c.Valid()
	return r, nil
}
