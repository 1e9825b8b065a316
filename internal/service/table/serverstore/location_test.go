package serverstore

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
)

func TestLocationsHaveSchemesThatEnginesKnow(t *testing.T) {
	t.Setenv("AZURE_STORAGE_ACCOUNT", "main")
	t.Setenv("AZURE_STORAGE_DOMAIN", "")
	for store, want := range map[string]string{
		"s3://bucket?region=x": "s3://bucket/",
		"gs://bucket/a/b/":     "gs://bucket/a/b/",
		"azblob://box/a":       "abfss://box@main.dfs.core.windows.net/a/",
		"azblob://box?storage_account=other&domain=blob.core.chinacloudapi.cn": "abfss://box@other.dfs.core.chinacloudapi.cn/",
		"azblob://box?localemu=true&protocol=http&domain=127.0.0.1:10000":      "abfss://box@main.dfs.core.windows.net/",
	} {
		location, err := Location(streamhost.Config{Store: store})
		require.NoError(t, err)
		require.Equal(t, want, location)
	}
}
