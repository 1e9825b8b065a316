package integration

import (
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/cli/topiccmd"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
)

func TestProduce_NamesTheRecordThatTheServerRefusedAndItsReason(t *testing.T) {
	m := nodetest.New(t)
	m.Start()
	kc, err := kgo.NewClient(kgo.SeedBrokers(m.Addr()))
	require.NoError(t, err)
	defer kc.Close()
	for topic, c := range map[string]struct{ setting, value, want string }{
		"compacted": {"cleanup.policy", "compact", `line 3: the server refused its batch: .*key`},
		"validated": {"tidemark.value.schema.validation", "true", `line 2: the server refused its batch: .*subject "validated-value": .*schema id`},
	} {
		_, err = kadm.NewClient(kc).CreateTopic(t.Context(), 1, 1, map[string]*string{c.setting: &c.value}, topic)
		require.NoError(t, err)
		produce := topiccmd.NewProduce()
		produce.SetArgs([]string{topic, "--server", m.Addr(), "--input", "json"})
		produce.SetIn(strings.NewReader(`{"key":"a","value":null}` + "\n" + `{"key":"b","value":"x"}` + "\n" + `{"value":"y"}` + "\n"))
		produce.SetOut(io.Discard)
		produce.SetErr(io.Discard)
		err = produce.ExecuteContext(t.Context())
		require.Error(t, err)
		require.Regexp(t, c.want, err.Error())
	}
}
