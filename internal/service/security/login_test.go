package security_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/tidemark-io/tidemark/internal/service/security"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/sasl"
	"github.com/tidemark-io/tidemark/internal/service/security/securitytest"
)

// logInBySCRAM runs a whole exchange.
func logInBySCRAM(ctx context.Context, gate *security.Gate, user, password string) error {
	client, first, _ := scram.Auth{User: user, Pass: password}.AsSha256Mechanism().Authenticate(ctx, "")
	login := gate.Login(sasl.SCRAMSHA256, remote)
	challenge, _, err := login(ctx, first)
	if err != nil {
		return err
	}
	_, proof, _ := client.Challenge(challenge)
	_, _, err = login(ctx, proof)
	return err
}

func TestOneHostGetsFewGuessesHoweverManyItTriesAtOnce(t *testing.T) {
	basic := func(ctx context.Context, gate *security.Gate, user, password string) error {
		_, err := gate.Authenticate(ctx, auth.Nobody(), remote, securitytest.Basic(user, password))
		return err
	}
	for name, c := range map[string]struct {
		logIn    func(ctx context.Context, gate *security.Gate, user, password string) error
		spraying bool
		want     int64 // in 550 ms: ten, and one for each delay
	}{
		"Basic":      {basic, false, 15},
		"SCRAM":      {logInBySCRAM, false, 15},
		"many names": {basic, true, 37},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				gate := securitytest.New(t).Gate(security.Flight, auth.SASLSSL)
				require.NoError(t, c.logIn(t.Context(), gate, "admin", securitytest.Password))
				ctx, cancel := context.WithTimeout(t.Context(), 550*time.Millisecond)
				defer cancel()
				var answered atomic.Int64
				var guessing sync.WaitGroup
				for i := range 45 {
					guessing.Go(func() {
						user := "alice"
						if c.spraying {
							user = fmt.Sprint("user", i)
						}
						if errors.Is(c.logIn(ctx, gate, user, "guess"), sasl.ErrInvalidCredentials) {
							answered.Add(1)
						}
					})
				}
				synctest.Wait()
				before := answered.Load()
				_, err := gate.Authenticate(ctx, auth.Nobody(), &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}, securitytest.Basic("alice", securitytest.Password))
				require.NoError(t, err, "from another host")
				require.NoError(t, c.logIn(ctx, gate, "admin", securitytest.Password), "a known user of the same host")
				require.Equal(t, before, answered.Load(), "neither waited")
				if !c.spraying {
					require.ErrorIs(t, c.logIn(ctx, gate, "alice", securitytest.Password), auth.ErrUnavailable, "the right guess waits too")
				}
				guessing.Wait()
				require.Equal(t, c.want, answered.Load())
				require.NoError(t, c.logIn(t.Context(), gate, "alice", securitytest.Password), "afterwards")
			})
		})
	}
}

func TestASessionSurvivesANewPasswordButNotANewUserOfItsName(t *testing.T) {
	f := securitytest.New(t)
	lagging := f.StartNode(2)
	var sessions []*auth.Session
	for _, s := range []*security.Service{f.Service, lagging} {
		session, err := s.Gate(security.Flight, auth.SASLSSL).Authenticate(t.Context(), auth.Nobody(), remote, securitytest.Basic("alice", securitytest.Password))
		require.NoError(t, err)
		sessions = append(sessions, session)
	}
	f.SetPassword("alice", "changed")
	require.NoError(t, lagging.Policy().Refresh())
	for _, s := range sessions {
		require.NoError(t, s.Check())
	}
	f.DeleteUser("alice")
	f.SetPassword("alice", "new")
	require.NoError(t, lagging.Policy().Refresh()) // it never saw the name unused
	for _, s := range sessions {
		require.ErrorIs(t, s.Check(), auth.ErrSessionEnded)
	}
}

func TestAnExchangeBegunBeforeADeletionOpensNoSessionOfTheNextUser(t *testing.T) {
	f := securitytest.New(t)
	client, first, err := scram.Auth{User: "alice", Pass: securitytest.Password}.AsSha256Mechanism().Authenticate(t.Context(), "")
	require.NoError(t, err)
	login := f.Gate(security.Kafka, auth.SASLSSL).Login(sasl.SCRAMSHA256, remote)
	challenge, _, err := login(t.Context(), first)
	require.NoError(t, err)
	f.DeleteUser("alice")
	f.SetPassword("alice", "new")
	_, proof, err := client.Challenge(challenge)
	require.NoError(t, err)
	_, session, err := login(t.Context(), proof)
	require.NoError(t, err)
	require.ErrorIs(t, session.Check(), auth.ErrSessionEnded)
}

func TestOAuthBearerTakesEitherHeaderWithoutChannelBinding(t *testing.T) {
	f := securitytest.New(t)
	for header, accepted := range map[string]bool{"n,,": true, "y,,": true, "y,a=svc,": true, "p=tls-unique,,": false, ",": false} {
		message := header + "\x01auth=Bearer " + f.Issuer.Token("svc", nil) + "\x01\x01"
		_, session, _ := f.Gate(security.Kafka, auth.SASLSSL).Login(sasl.OAuthBearer, remote)(t.Context(), []byte(message))
		require.Equal(t, accepted, session != nil, header)
	}
}

func TestASessionEndsWhenTheKeyOfItsTokenIsWithdrawn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := securitytest.New(t)
		session, err := f.Gate(security.Flight, auth.SASLSSL).Authenticate(t.Context(), auth.Nobody(), remote, "Bearer "+f.Issuer.Token("svc", nil))
		require.NoError(t, err)
		checkAfterPublishing := func(jwks string) error {
			require.NoError(t, os.WriteFile(strings.TrimPrefix(f.Issuer.Config.JWKSURL, "file://"), []byte(jwks), 0o600))
			<-time.After(5 * time.Minute)
			_ = session.Check() // starts the fetch
			synctest.Wait()
			return session.Check()
		}
		require.NoError(t, checkAfterPublishing(string(f.Issuer.JWKS)))
		require.NoError(t, checkAfterPublishing("the issuer is down"))
		err = checkAfterPublishing(`{"keys":[]}`)
		require.ErrorIs(t, err, auth.ErrSessionEnded)
		require.ErrorContains(t, err, "withdrawn")
	})
}
