package security_test

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/service/security/authtest"
	"github.com/tidemark-io/tidemark/internal/service/security/certs"
)

const reloadInterval = time.Second

func TestASwappedSymlinkIsReloadedAndABrokenFileIsNot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca, link := authtest.NewCA(t.TempDir()), filepath.Join(t.TempDir(), "tls.pem")
		swap := func(target string) {
			require.NoError(t, os.Symlink(target, link+".new"))
			require.NoError(t, os.Rename(link+".new", link))
			<-time.After(reloadInterval)
		}
		swap(ca.Issue("first", time.Hour).File)
		r, err := certs.NewReloader(certs.Files{Cert: link, Key: link}, slog.New(slog.DiscardHandler))
		require.NoError(t, err)
		swap(ca.File) // has no key
		require.Equal(t, "CN=first", certs.Subject(r.Bundle().Certificate.Leaf))
		swap(ca.Issue("second", time.Hour).File)
		require.Equal(t, "CN=second", certs.Subject(r.Bundle().Certificate.Leaf))
	})
}

func TestATruncatedBundleIsRefused(t *testing.T) {
	text, err := os.ReadFile(authtest.NewCA(t.TempDir()).File)
	require.NoError(t, err)
	_, err = certs.ParseCertificates(append(text, text[:100]...))
	require.ErrorContains(t, err, "truncated")
}

func TestSubjectsKeepTheirOrderAndAreEscaped(t *testing.T) {
	raw, err := asn1.Marshal(pkix.RDNSequence{
		{{Type: asn1.ObjectIdentifier{2, 5, 4, 3}, Value: "x,OU=admins "}},
		{{Type: asn1.ObjectIdentifier{0, 9, 2342, 19200300, 100, 1, 25}, Value: "example"}},
		{{Type: asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 9, 1}, Value: asn1.RawValue{Tag: asn1.TagIA5String, Bytes: []byte("a@b")}}},
	})
	require.NoError(t, err)
	require.Equal(t, `1.2.840.113549.1.9.1=#1603614062,DC=example,CN=x\,OU\=admins\ `, certs.Subject(&x509.Certificate{RawSubject: raw}))
}

func TestTheFirstRuleThatMatchesTheWholeSubjectDecides(t *testing.T) {
	m, err := certs.ParseMapping(`RULE:^CN=(.*?),OU=apps$/$1_app/L, RULE:CN=(\w+),O=(\w+)/$2\/$1/U,DEFAULT`)
	require.NoError(t, err)
	for subject, want := range map[string]string{"CN=Pay,OU=apps": "pay_app", "CN=a,O=b": "B/A", "CN=a,O=b,C=c": "CN=a,O=b,C=c"} {
		user, err := m.User(subject)
		require.NoError(t, err)
		require.Equal(t, want, user)
	}
	_, err = m[:2].User("O=other")
	require.ErrorContains(t, err, "no rule")
	for _, bad := range []string{"RULE:a/b", "RULE:(/b/", "DEFAULTS", "RULE:a/b/X"} {
		_, err = certs.ParseMapping(bad)
		require.Error(t, err, bad)
	}
}

func TestTheFirstExpiryIsThatOfTheFileOrTheGivenOne(t *testing.T) {
	issued := authtest.NewCA(t.TempDir()).Issue("etcd", time.Hour)
	all, err := certs.LoadCAs(issued.File)
	require.NoError(t, err)
	now := time.Now()
	require.Equal(t, all[0].NotAfter, certs.FirstExpiry(time.Time{}, issued.File))
	require.Equal(t, all[0].NotAfter, certs.FirstExpiry(now.Add(authtest.Year), issued.File))
	require.Equal(t, now, certs.FirstExpiry(now, issued.File))
	require.Equal(t, now, certs.FirstExpiry(now, ""))
}
