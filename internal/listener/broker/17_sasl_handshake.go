package broker

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// # SaslHandshake (17): versions 0-1
//
// Chooses the mechanism of a login. On a session with a lifetime it starts a re-authentication, which must keep the mechanism.
//
//	v0  the SASL messages follow without request headers
//	v1  they follow in SaslAuthenticate requests
//
// Errors: ILLEGAL_SASL_STATE on a listener without SASL, on a session without a lifetime, and during an exchange;
// UNSUPPORTED_SASL_MECHANISM. The last two close the connection.
func saslHandshakeAPI() api {
	return api{
		key: 17, name: "SaslHandshake", min: 0, max: 1, served: 0, flexible: neverFlexible,
		shape:  shape{text()},
		access: access{beforeLogin: true},
		handle: decoding(kmsg.NewPtrSASLHandshakeRequest, (*call).saslHandshake),
	}
}

var (
	errSASLState     = &codedError{codeIllegalSASLState, "No such SASL request is expected on this connection now."}
	errSASLMechanism = &codedError{codeUnsupportedSASLMechanism, "The SASL mechanism is not enabled."}
)

func (c *call) saslHandshake(req *kmsg.SASLHandshakeRequest) (answer, error) {
	login, again := &c.conn.login, c.conn.loggedIn()
	if login.gate == nil || (again && (login.mechanism == "" || c.session.Expires.IsZero())) {
		return c.reply(errorResponse(req, errSASLState)), nil
	}
	resp := kmsg.NewPtrSASLHandshakeResponse()
	resp.SupportedMechanisms = login.gate.Mechanisms()
	if again {
		resp.SupportedMechanisms = []string{login.mechanism}
	}
	switch {
	case login.exchange != nil:
		login.failure = errSASLState
	case !slices.Contains(resp.SupportedMechanisms, req.Mechanism):
		login.failure = errSASLMechanism
	default:
		login.mechanism, login.unframed = req.Mechanism, c.version == 0
		login.exchange = login.gate.Login(req.Mechanism, c.conn.info.Remote)
	}
	resp.ErrorCode = codeOf(login.failure)
	return c.reply(resp), nil
}
