package sasl

import (
	"context"
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/xdg-go/scram"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

const password = "s3cret"

var (
	errExpired = errors.New("the token has expired")
	expiry     = time.Unix(2000, 0)
)

// verifier gives every user the same password.
type verifier struct {
	limited  bool // by failed logins
	attempts int
}

func (*verifier) Credential(id auth.CredentialID) auth.Credential {
	c, _ := auth.NewCredential(id, password)
	return c
}

func (v *verifier) Attempt(ctx context.Context, _ string, check func(context.Context) error) error {
	v.attempts++
	if v.limited {
		return auth.ErrUnavailable
	}
	return check(ctx)
}

func (*verifier) VerifyPassword(_ context.Context, _, given string) error {
	if given != password {
		return ErrInvalidCredentials
	}
	return nil
}

func (*verifier) VerifyToken(_ context.Context, token string) (string, time.Time, error) {
	switch token {
	case "good":
		return "a,b", expiry, nil
	case "no-keys":
		return "", time.Time{}, auth.ErrUnavailable
	}
	return "", time.Time{}, errExpired
}

func TestEveryListedMechanismAndNoOtherStarts(t *testing.T) {
	for _, name := range Mechanisms() {
		require.NotNil(t, New(name, &verifier{}), name)
	}
	require.Nil(t, New("GSSAPI", &verifier{}))
}

func TestPlain(t *testing.T) {
	for message, want := range map[string]error{
		"|alice|s3cret":      nil,
		"alice|alice|s3cret": nil,
		"|alice|wrong":       ErrInvalidCredentials,
		"root|alice|s3cret":  errImpersonation,
		"|alice|":            errMalformed,
		"||s3cret":           errMalformed,
		"alice|s3cret":       errMalformed,
		"|alice|s3cret|more": errMalformed,
	} {
		r, err := New(Plain, &verifier{}).Step(t.Context(), []byte(strings.ReplaceAll(message, "|", "\x00")))
		require.Equal(t, want, err, message)
		require.Equal(t, want == nil, r.Done, message)
	}
}

func TestBearer(t *testing.T) {
	for message, want := range map[string]error{
		"n,,|auth=Bearer good||":               nil,
		"y,a=a=2Cb,|host=h|auth=bearer good||": nil,
		"n,a=root,|auth=Bearer good||":         errImpersonation,
		"n,,|auth=Bearer no-keys||":            auth.ErrUnavailable,
		"n,,|auth=Basic good||":                errMalformed,
		"p=tls-unique,,|auth=Bearer good||":    errMalformed,
		"n,,|auth=Bearer good|":                errMalformed,
		"n,,|host=h||":                         errMalformed,
	} {
		r, err := New(OAuthBearer, &verifier{}).Step(t.Context(), []byte(strings.ReplaceAll(message, "|", "\x01")))
		require.Equal(t, want, err, message)
		if want == nil {
			require.Equal(t, Result{Done: true, User: "a,b", Expires: expiry}, r, message)
		} else {
			require.False(t, r.Done, message)
		}
	}
}

func TestABadTokenIsChallengedAndGetsNoSecondTry(t *testing.T) {
	exchange := New(OAuthBearer, &verifier{})
	r, err := exchange.Step(t.Context(), []byte("n,,\x01auth=Bearer old\x01\x01"))
	require.NoError(t, err)
	require.Equal(t, Result{Reply: []byte(invalidToken), Rejected: errExpired}, r)
	r, err = exchange.Step(t.Context(), []byte("n,,\x01auth=Bearer good\x01\x01"))
	require.ErrorIs(t, err, errExpired)
	require.False(t, r.Done)
}

type scramLogin struct {
	mechanism, password, authzid string
	repeatNonce                  bool // as older librdkafka does
}

// run returns the server's last result, and whether the client accepts the server's signature.
func (l scramLogin) run(t *testing.T, v *verifier) (r Result, mutual bool, err error) {
	hash := map[string]scram.HashGeneratorFcn{SCRAMSHA256: scram.SHA256, SCRAMSHA512: scram.SHA512}[l.mechanism]
	client, err := hash.NewClient("alice", l.password, l.authzid)
	require.NoError(t, err)
	conversation := client.WithNonceGenerator(func() string { return "nonce" }).NewConversation()
	first, err := conversation.Step("")
	require.NoError(t, err)
	exchange := New(l.mechanism, v)
	if r, err = exchange.Step(t.Context(), []byte(first)); err != nil {
		return r, false, err
	}
	require.False(t, r.Done)
	final, err := conversation.Step(string(r.Reply))
	require.NoError(t, err)
	if l.repeatNonce {
		final = finalWithRepeatedNonce(t, l.password, first, string(r.Reply))
	}
	if r, err = exchange.Step(t.Context(), []byte(final)); err != nil {
		return r, false, err
	}
	_, _ = conversation.Step(string(r.Reply))
	return r, conversation.Valid(), nil
}

func finalWithRepeatedNonce(t *testing.T, password, clientFirst, serverFirst string) string {
	fields := strings.Split(serverFirst, ",")
	salt, err := base64.StdEncoding.DecodeString(fields[1][2:])
	require.NoError(t, err)
	salted, err := pbkdf2.Key(sha256.New, password, salt, auth.MinIterations, sha256.Size)
	require.NoError(t, err)
	sign := func(key []byte, text string) []byte {
		mac := hmac.New(sha256.New, key)
		mac.Write([]byte(text))
		return mac.Sum(nil)
	}
	unproven := "c=biws,r=nonce" + fields[0][2:]
	proof := sign(salted, "Client Key")
	stored := sha256.Sum256(proof)
	subtle.XORBytes(proof, proof, sign(stored[:], clientFirst[3:]+","+serverFirst+","+unproven))
	return unproven + ",p=" + base64.StdEncoding.EncodeToString(proof)
}

func TestSCRAMProvesBothSidesAndCountsAsOneAttempt(t *testing.T) {
	for _, mechanism := range []string{SCRAMSHA256, SCRAMSHA512} {
		v := &verifier{}
		r, mutual, err := scramLogin{mechanism: mechanism, password: password}.run(t, v)
		require.NoError(t, err)
		require.True(t, r.Done && mutual)
		require.Equal(t, "alice", r.User)
		require.Equal(t, 1, v.attempts)
	}
}

func TestSCRAMOutcomes(t *testing.T) {
	for name, c := range map[string]struct {
		login   scramLogin
		limited bool
		want    error
	}{
		"wrong password":                 {login: scramLogin{password: "wrong"}, want: ErrInvalidCredentials},
		"as another user":                {login: scramLogin{password: password, authzid: "root"}, want: errImpersonation},
		"after too many failures":        {login: scramLogin{password: password}, limited: true, want: auth.ErrUnavailable},
		"repeated nonce":                 {login: scramLogin{password: password, repeatNonce: true}},
		"repeated nonce, wrong password": {login: scramLogin{password: "wrong", repeatNonce: true}, want: ErrInvalidCredentials},
	} {
		c.login.mechanism = SCRAMSHA256
		r, _, err := c.login.run(t, &verifier{limited: c.limited})
		require.Equal(t, c.want, err, name)
		require.Equal(t, c.want == nil, r.Done, name)
		require.Equal(t, "alice", r.User, name)
	}
}

func TestAMalformedSCRAMMessageIsNotQuoted(t *testing.T) {
	_, err := New(SCRAMSHA256, &verifier{}).Step(t.Context(), []byte("\x00alice\x00"+password))
	require.Equal(t, errMalformed, err)
}
