package base_test

import (
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/cgroup"
)

func TestAContainersMemoryIsTheLeastOfItsGroups(t *testing.T) {
	files := func(pairs ...string) fstest.MapFS {
		m := fstest.MapFS{}
		for i := 0; i < len(pairs); i += 2 {
			m[pairs[i]] = &fstest.MapFile{Data: []byte(pairs[i+1])}
		}
		return m
	}
	for name, test := range map[string]struct {
		machine fstest.MapFS
		want    int64
	}{
		"no control groups":         {files(), 0},
		"version 2, no limit":       {files("proc/self/cgroup", "0::/a\n", "sys/fs/cgroup/a/memory.max", "max\n"), 0},
		"version 2, inside":         {files("proc/self/cgroup", "0::/\n", "sys/fs/cgroup/memory.max", "536870912\n"), 512 << 20},
		"version 2, parent is less": {files("proc/self/cgroup", "0::/a/b\n", "sys/fs/cgroup/a/memory.max", "100\n", "sys/fs/cgroup/a/b/memory.max", "200\n"), 100},
		"version 1": {files("proc/self/cgroup", "9:cpu,memory:/x\n0::/\n",
			"sys/fs/cgroup/memory/x/memory.limit_in_bytes", "1000\n"), 1000},
		"version 1, no limit": {files("proc/self/cgroup", "9:memory:/\n",
			"sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712\n"), 0},
		"a line that is none": {files("proc/self/cgroup", "what\n"), 0},
	} {
		t.Run(name, func(t *testing.T) { require.Equal(t, test.want, cgroup.MemoryLimit(test.machine)) })
	}
}
