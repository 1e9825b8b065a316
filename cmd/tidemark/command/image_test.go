package command

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheImagesListenersFollowTheProtocolOfKafka(t *testing.T) {
	const secured = "SASL_PLAINTEXT://0.0.0.0:9092"
	for name, c := range map[string]struct {
		flags               []string
		kafka, flight, http string
	}{
		"open":    {nil, "0.0.0.0:9092", "0.0.0.0:9123", "0.0.0.0:9180"},
		"secured": {[]string{"--kafka-listen", secured}, secured, "SASL_PLAINTEXT://0.0.0.0:9123", "SASL_PLAINTEXT://0.0.0.0:9180"},
		"a second Kafka listener": {
			[]string{"--kafka-listen", "127.0.0.1:9093," + secured},
			"SASL_PLAINTEXT://127.0.0.1:9093," + secured, "SASL_PLAINTEXT://0.0.0.0:9123", "SASL_PLAINTEXT://0.0.0.0:9180",
		},
		"other ports": {
			[]string{"--kafka-listen", secured, "--flight-listen", "0.0.0.0:1", "--http-listen", "0.0.0.0:2"},
			secured, "SASL_PLAINTEXT://0.0.0.0:1", "SASL_PLAINTEXT://0.0.0.0:2",
		},
		"opened by name": {
			[]string{"--kafka-listen", "PLAINTEXT://0.0.0.0:9093," + secured, "--http-listen", "PLAINTEXT://0.0.0.0:9180"},
			"PLAINTEXT://0.0.0.0:9093," + secured, "SASL_PLAINTEXT://0.0.0.0:9123", "PLAINTEXT://0.0.0.0:9180",
		},
	} {
		t.Run(name, func(t *testing.T) {
			settings := containerConfig(t, append([]string{"serve"}, c.flags...), nil)
			require.Regexp(t, `(?m)^kafka-listen +`+c.kafka+` `, settings)
			require.Regexp(t, `(?m)^flight-listen +`+c.flight+` `, settings)
			require.Regexp(t, `(?m)^http-listen +`+c.http+` `, settings)
		})
	}
}
