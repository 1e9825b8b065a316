package integration

import (
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/service/backend"
)

func (c *testCluster) probe(id int32, route string) int {
	client := &http.Client{Timeout: clusterTimeout, Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Get("http://" + c.node(id).HTTPAddr() + route)
	require.NoError(c, err)
	require.NoError(c, resp.Body.Close())
	return resp.StatusCode
}

func TestCluster_ProbesFailUntilARestartedNodeIsInSync(t *testing.T) {
	c := newCluster(t, 2).start(1, 2)
	c.create("t", map[string]string{"follower.replication.throttled.replicas": "*"}, []int32{1, 2})
	c.create("offline", nil, []int32{2})
	c.configure(backend.FollowerThrottledRate, "1")
	c.stop(2)
	c.produce("t", strings.Repeat("a", 1000), "b")
	require.Equal(t, http.StatusOK, c.probe(1, "/insync"), "another node's absence does not make this one unready")

	c.start(2)
	for _, route := range []string{"/readyz", "/insync"} {
		require.Equal(t, http.StatusServiceUnavailable, c.probe(2, route))
	}
	c.produce("offline", "it serves clients meanwhile")
	c.configure(backend.FollowerThrottledRate, "1000000")
	c.awaitHealthy()
	for _, route := range []string{"/readyz", "/insync"} {
		require.Equal(t, http.StatusOK, c.probe(2, route))
	}
}
