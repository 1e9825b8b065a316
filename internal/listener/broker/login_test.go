package broker

import (
	"encoding/binary"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/tidemark-io/tidemark/internal/service/security"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/securitytest"
)

// securedRig is a rig with a second listener, which requires SASL.
type securedRig struct {
	*rig
	*securitytest.Fixture
	gated *pipeListener
}

func newSecuredRig(t testing.TB, adjust ...func(*security.Config)) *securedRig {
	f := securitytest.New(t, adjust...)
	r := &securedRig{newRig(t, func(o *Options) { o.Policy, o.Quotas, o.EnforcesACLs = f.Policy(), f.Quotas(), true }), f, newPipeListener()}
	r.serving.Go(func() { require.NoError(t, r.server.Serve(r.gated, f.Gate(security.Kafka, auth.SASLPlaintext))) })
	return r
}

func (r *securedRig) anonymous() *client {
	ours, theirs := net.Pipe()
	r.gated.conns <- theirs
	r.clients = append(r.clients, ours)
	return &client{t: r.t, conn: ours}
}

func passwordOf(user string) sasl.Mechanism {
	return plain.Auth{User: user, Pass: securitytest.Password}.AsMechanism()
}

func (r *securedRig) as(user string) *client {
	c := r.anonymous()
	require.Zero(r.t, c.logIn(passwordOf(user)).ErrorCode)
	return c
}

func (c *client) chooseMechanism(version int16, name string) int16 {
	return do[*kmsg.SASLHandshakeResponse](c, &kmsg.SASLHandshakeRequest{Version: version, Mechanism: name}).ErrorCode
}

// logIn runs an exchange and returns its last response.
func (c *client) logIn(m sasl.Mechanism) (resp *kmsg.SASLAuthenticateResponse) {
	require.Zero(c.t, c.chooseMechanism(1, m.Name()))
	session, message, err := m.Authenticate(c.t.Context(), "")
	for done := false; !done; {
		if err != nil {
			message = []byte{1} // acknowledges a rejected token
		}
		resp = do[*kmsg.SASLAuthenticateResponse](c, &kmsg.SASLAuthenticateRequest{Version: 2, SASLAuthBytes: message})
		if resp.ErrorCode != 0 {
			break
		}
		done, message, err = session.Challenge(resp.SASLAuthBytes)
		done = done && err == nil
	}
	return resp
}

func (c *client) requireServed() {
	require.NotEmpty(c.t, do[*kmsg.MetadataResponse](c, metadataOf(12, false)).Brokers)
}

func (c *client) requireRefused() {
	c.send(metadataOf(12, false))
	c.requireClosed()
}

func TestEveryMechanismAdmitsOnlyTheRightSecret(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newSecuredRig(t)
		mechanisms := func(zid, user, password, audience string) []sasl.Mechanism {
			s := scram.Auth{Zid: zid, User: user, Pass: password}
			return []sasl.Mechanism{
				s.AsSha256Mechanism(), s.AsSha512Mechanism(), plain.Auth{Zid: zid, User: user, Pass: password}.AsMechanism(),
				oauth.Auth{Zid: zid, Token: r.Issuer.Token(user, map[string]any{"aud": audience})}.AsMechanism(),
			}
		}
		refusals := func(all []sasl.Mechanism) (messages []string) {
			for _, m := range all {
				c := r.anonymous()
				resp := c.logIn(m)
				require.Equal(t, codeSASLAuthenticationFailed, resp.ErrorCode, m.Name())
				c.requireClosed()
				messages = append(messages, *resp.ErrorMessage)
			}
			return messages
		}
		r.SetPassword("a,b=c", securitytest.Password)
		for _, m := range mechanisms("", "a,b=c", securitytest.Password, "tidemark") {
			c := r.anonymous()
			require.Zero(t, c.logIn(m).ErrorCode, m.Name())
			c.requireServed()
		}
		wrong := refusals(mechanisms("", "alice", "wrong", "other"))
		require.Equal(t, wrong, refusals(mechanisms("", "nobody", "wrong", "other")), "an unknown user looks like a wrong password")
		require.Contains(t, wrong[3], "invalid_token")
		refusals(mechanisms("admin", "alice", securitytest.Password, "tidemark"))
	})
}

func TestHandshakeVersion0ExchangesBareMessages(t *testing.T) {
	r := newSecuredRig(t)
	start := func(size uint32, message string) *client {
		c := r.anonymous()
		require.Zero(t, c.chooseMechanism(0, "PLAIN"))
		_, err := c.conn.Write(append(binary.BigEndian.AppendUint32(nil, size), message...))
		require.NoError(t, err)
		return c
	}
	const right = "\x00alice\x00" + securitytest.Password
	c := start(uint32(len(right)), right)
	require.Empty(t, readFrame(t, c.conn))
	c.requireServed()
	start(8, "\x00alice\x00x").requireClosed()
	start(1<<30, "").requireClosed()
}

func TestSASLRequestsOutOfOrderAreRefused(t *testing.T) {
	r := newSecuredRig(t)
	require.Equal(t, codeIllegalSASLState, r.dial().chooseMechanism(1, "PLAIN"))
	require.Equal(t, codeIllegalSASLState, r.as("alice").chooseMechanism(1, "PLAIN"))
	c := r.anonymous()
	require.Equal(t, codeUnsupportedSASLMechanism, c.chooseMechanism(1, "GSSAPI"))
	c.requireClosed()
	c = r.anonymous()
	require.Zero(t, c.chooseMechanism(1, "PLAIN"))
	c.requireRefused()
}

func TestASessionEndsUnlessTheSameUserAuthenticatesAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newSecuredRig(t, func(c *security.Config) { c.MaxReauth = time.Minute })
		renewing, lapsing, switching := r.as("alice"), r.as("alice"), r.as("alice")
		token := oauth.Auth{Token: r.Issuer.Token("x", map[string]any{"exp": time.Now().Unix() + 5})}
		require.EqualValues(t, 5000, r.anonymous().logIn(token.AsMechanism()).SessionLifetimeMillis)
		<-time.After(2 * time.Minute)
		require.EqualValues(t, 60_000, renewing.logIn(passwordOf("alice")).SessionLifetimeMillis)
		renewing.requireServed()
		lapsing.requireRefused()
		require.Equal(t, codeSASLAuthenticationFailed, switching.logIn(passwordOf("admin")).ErrorCode)
		r.DeleteUser("alice")
		renewing.requireRefused()
	})
}

func TestStalledAndOversizedLoginsAreCutOffAndHoldUpNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newSecuredRig(t)
		begin := func(size int) *client {
			c := r.anonymous()
			go func() {
				_, _ = c.conn.Write(frameOf(&kmsg.SASLAuthenticateRequest{SASLAuthBytes: make([]byte, size)}, 1)[:40<<10])
			}()
			return c
		}
		begin(1 << 20).requireClosed()
		stalled := []*client{r.anonymous()}
		for range 200 {
			stalled = append(stalled, begin(60<<10))
		}
		synctest.Wait()
		began := time.Now()
		c := r.as("alice")
		c.requireServed()
		require.Zero(t, time.Since(began))
		require.Zero(t, r.server.Queue().Waiting)
		for _, s := range stalled {
			s.requireClosed()
		}
		require.Equal(t, 10*time.Second, time.Since(began))
		<-time.After(time.Minute)
		c.requireServed()
	})
}

func TestLargeMessagesOfStrangersDoNotDelayALargeToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newSecuredRig(t)
		stalled := frameOf(&kmsg.SASLAuthenticateRequest{SASLAuthBytes: make([]byte, 63<<10)}, 1)[:40<<10]
		for range 2 * maxLargeLogins {
			c := r.anonymous()
			go func() { _, _ = c.conn.Write(stalled) }()
		}
		synctest.Wait()
		began := time.Now()
		token := r.Issuer.Token("svc", map[string]any{"groups": strings.Repeat("g", 20<<10)})
		require.Zero(t, r.anonymous().logIn(oauth.Auth{Token: token}.AsMechanism()).ErrorCode)
		require.Zero(t, time.Since(began))
	})
}

func TestALoginThatIsLargeOnceDecodedIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSecuredRig(t).anonymous()
		require.Zero(t, c.chooseMechanism(1, "PLAIN"))
		req := &kmsg.SASLAuthenticateRequest{Version: 2, SASLAuthBytes: []byte("\x00alice\x00guess")}
		for tag := range uint32(500) {
			req.UnknownTags.Set(tag, nil)
		}
		c.send(req)
		c.requireClosed()
	})
}
