package mirrorstate

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/mirrorapi"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/registry/registrytest"
)

func TestCredentialsOpenOnlyWithTheirKeyAndForTheirSource(t *testing.T) {
	m := &Mirror{Name: "prod", Spec: mirrorapi.Spec{Servers: []string{"kafka1:9092"}}}
	secrets := &mirrorapi.Secrets{User: "reader", Password: "correct horse"}
	require.NoError(t, m.SetSecrets(secrets, func() (string, error) { return "key", nil }))
	stored, err := json.Marshal(m)
	require.NoError(t, err)
	require.NotContains(t, string(stored)+string(m.Sealed), "horse")

	opened, err := m.Secrets([]string{"other", "key"})
	require.NoError(t, err)
	require.Equal(t, secrets, opened)
	_, err = m.Secrets([]string{"other"})
	require.ErrorContains(t, err, "mirror resume prod --source-config")
	m.Spec.Servers[0] = "kafka2:9092"
	_, err = m.Secrets([]string{"key"})
	require.Error(t, err)
}

func TestARecordOfALaterReleaseIsRefused(t *testing.T) {
	log := registrytest.Log(t, meta.NewestLevel)
	_, err := log.Do(t.Context(), meta.PutKv{Key: topicPrefix + "orders", Value: []byte(`{"v":2,"state":"other"}`)})
	require.NoError(t, err)
	_, err = GetTopic(log.View(), "orders")
	require.ErrorContains(t, err, "version 2")
}
