package doctorcmd

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta/metastore"
	"github.com/tidemark-io/tidemark/internal/node/config"
	"github.com/tidemark-io/tidemark/internal/service/security"
	"github.com/tidemark-io/tidemark/internal/service/security/authtest"
)

func TestAnOpenListenerFailsOnlyBesideASecuredOne(t *testing.T) {
	s := config.Server{Kafka: []config.Listener{{Listen: "0.0.0.0:9092"}}, Tables: config.Tables{Flight: config.Listener{Listen: "0.0.0.0:9123"}}}
	require.Empty(t, examineOpenListeners(s, security.Config{}))
	s.Kafka[0].Listen = "SASL_SSL://0.0.0.0:9092"
	findings := examineOpenListeners(s, security.Config{})
	require.Len(t, findings, 1)
	require.Equal(t, StatusFail, findings[0].Status)
	require.Contains(t, findings[0].Detail, "flight-listen 0.0.0.0:9123")
	require.Empty(t, examineOpenListeners(s, security.Config{EnforceACLs: security.EnforceAll}))
}

func TestTheCertificateForEtcdIsExaminedToo(t *testing.T) {
	ca := authtest.NewCA(t.TempDir())
	for lifetime, want := range map[time.Duration]string{authtest.Year: StatusOK, time.Hour: StatusWarn, -time.Minute: StatusFail} {
		file := ca.Issue("etcd", lifetime).File
		findings := examineEtcdCertificate(config.Server{MetaStore: metastore.MetaStore{Cert: file, Key: file}}, time.Now())
		require.Len(t, findings, 1)
		require.Equal(t, want, findings[0].Status)
	}
	require.Empty(t, examineEtcdCertificate(config.Server{}, time.Now()))
}
