package topiccmd

import (
	"bytes"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/listener/registryapi"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/registry"
	"github.com/tidemark-io/tidemark/internal/service/registry/registrytest"
)

func TestASchemaIsRegisteredCheckedPrintedAndDeleted(t *testing.T) {
	api := registryapi.New(registry.New(registrytest.Log(t, meta.NewestLevel), 0), slog.New(slog.DiscardHandler))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if user, password, _ := r.BasicAuth(); user != "alice" || password != "secret" {
			registryapi.WriteError(w, http.StatusUnauthorized, "wrong login")
			return
		}
		api.ServeHTTP(w, r)
	}))
	defer server.Close()
	t.Setenv("TIDEMARK_REGISTRY", server.URL+registryapi.Path)
	t.Setenv("TIDEMARK_CLIENT_PASSWORD", "secret")
	run := func(line, input string) (string, error) {
		var out bytes.Buffer
		c := NewSchema()
		c.SilenceUsage, c.SilenceErrors = true, true
		c.SetArgs(append(strings.Fields(line), "--user=alice"))
		c.SetIn(strings.NewReader(input))
		c.SetOut(&out)
		err := c.ExecuteContext(t.Context())
		return strings.Join(strings.Fields(out.String()), " "), err
	}
	const money, order = `message Money { optional int64 cents = 1; }`, `import "m.proto"; message Order { optional Money total = 1; }`
	for _, step := range []struct{ line, input, output, failure string }{
		{"list -o json", "", "[]", ""},
		{"register money -", money, "money version 1 has id 1", ""},
		{"register orders-value -", order, "", `"m.proto"`},
		{"register orders-value - --reference m.proto=money:latest", order, "orders-value version 1 has id 2", ""},
		{"register n -", "\uFEFF{\"type\": \"int\"}\r\n", "n version 1 has id 3", ""},
		{"check n -", `"long"`, "compatible", ""},
		{"check n -", `"string"`, "version 1, BACKWARD", "not compatible"},
		{"register n - --compatibility none", `"string"`, "n version 2 has id 4", ""},
		{"list", "", "SUBJECT VERSION ID TYPE money 1 1 PROTOBUF n 2 4 AVRO orders-value 1 2 PROTOBUF", ""},
		{"list n", "", "n 1 3 AVRO n 2 4 AVRO", ""},
		{"get money", "", money, ""},
		{"get n --version 1", "", `"int"`, ""},
		{"get n --id 1", "", "", "either"},
		{"delete n --version=", "", "", "positive number"},
		{"delete n --version 2", "", "deleted n version 2", ""},
		{"get --id 4", "", `"string"`, ""},
		{"delete n", "", "deleted n", ""},
		{"delete n --permanent", "", "deleted n", ""},
		{"get --id 4", "", "", "not found"},
	} {
		output, err := run(step.line, step.input)
		if step.failure == "" {
			require.NoError(t, err, step.line)
		} else {
			require.ErrorContains(t, err, step.failure, step.line)
		}
		require.Contains(t, output, step.output, step.line)
	}
}

func TestTheTypeIsDetectedFromNameAndContent(t *testing.T) {
	for text, want := range map[string]schema.Format{
		`{"type":"record","name":"R","fields":[]}`: schema.Avro,
		` ["null","int"]`:                          schema.Avro,
		`{"type":"object"}`:                        schema.JSON,
		`{"properties":{}}`:                        schema.JSON,
		`{"$schema":"x","type":"string"}`:          schema.JSON,
		"// {\nsyntax = \"proto3\";":               schema.Protobuf,
	} {
		require.Equal(t, want, detectFormat("schema.json", text), text)
	}
	require.Equal(t, schema.Avro, detectFormat("BROKEN.AVSC", "{}"))
}
