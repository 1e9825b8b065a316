package integration

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/cli/sampledata"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestConsole_AChangelogTopicOffersNoActions(t *testing.T) {
	c := openConsole(t, nil)
	tables, err := tableclient.Dial(c.node.Addrs().Flight.String())
	require.NoError(t, err)
	defer func() { _ = tables.Close() }()
	_, err = tables.CreateTable(t.Context(), "t", sampledata.TripSchema, protocol.Options{PrimaryKey: []string{"city"}})
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		code, _ := c.send("GET topic?name=default.t", "")
		return code == 200
	}, time.Minute, 20*time.Millisecond)
	c.has("GET topic?name=default.t", "", "may", `{"alter":false,"configure":false,"delete":false,"read":true,"write":false}`)
}

func TestConsole_SettingsTakeUnitsAsOnTheCommandLine(t *testing.T) {
	c := openConsole(t, nil)
	c.expect(400, "POST topic?name=t", `{"settings":{"retention.ms":"soon"}}`)
	c.expect(200, "POST topic?name=t", `{"settings":{"retention.ms":"2d"}}`)
	c.has("GET topic/settings?name=t", "", `settings.#(name=="retention.ms").value`, `"172800000"`)
	c.has("PATCH topic/settings?name=t", `{"segment.bytes":"64MiB","segment.ms":null}`, `settings.#(name=="segment.bytes").value`, `"67108864"`)
}
