package broker

import (
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// # SaslAuthenticate (36): versions 0-2
//
// Carries one message of the exchange that SaslHandshake started. A request after the end of the session's lifetime closes the
// connection.
//
//	v1  session lifetime
//	v2  flexible
//
// Errors: ILLEGAL_SASL_STATE without an exchange; SASL_AUTHENTICATION_FAILED, after which the connection is closed. Clients take
// that as final, so if credentials cannot be checked at the moment, the connection is closed without an answer.
func saslAuthenticateAPI() api {
	return api{
		key: saslAuthenticateKey, name: "SaslAuthenticate", min: 0, max: 2, served: 0, flexible: 2,
		shape:  shape{blob()},
		access: access{beforeLogin: true},
		handle: decoding(kmsg.NewPtrSASLAuthenticateRequest, (*call).saslAuthenticate),
	}
}

const saslAuthenticateKey = 36

func (c *call) saslAuthenticate(req *kmsg.SASLAuthenticateRequest) (answer, error) {
	login := &c.conn.login
	if login.exchange == nil {
		return c.reply(errorResponse(req, errSASLState)), nil
	}
	reply, err := c.conn.stepLogin(req.SASLAuthBytes)
	switch {
	case errors.Is(err, auth.ErrUnavailable):
		return nil, &hangUp{backend.ClosedUnauthenticated, err}
	case err != nil:
		text := fmt.Sprintf("Authentication failed with SASL mechanism %s: %v", login.mechanism, err)
		return c.reply(errorResponse(req, &codedError{codeSASLAuthenticationFailed, text})), nil
	}
	resp := kmsg.NewPtrSASLAuthenticateResponse()
	resp.SASLAuthBytes = reply
	if expires := c.conn.session.Expires; login.exchange == nil && !expires.IsZero() {
		resp.SessionLifetimeMillis = max(time.Until(expires).Milliseconds(), 1)
	}
	return c.reply(resp), nil
}
