package importer

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/vfs"
)

func TestPartitionsBehindLinksAreImportedWithoutTheSystemsFiles(t *testing.T) {
	for _, how := range []How{Copy, Link, Move} {
		t.Run(string(how), func(t *testing.T) {
			m := newMachine(t)
			require.NoError(t, m.fs.MkdirAll("other"))
			entries, err := m.fs.List("kafka")
			require.NoError(t, err)
			for _, e := range entries {
				if e.IsDir() && strings.HasSuffix(e.Name(), "-0") {
					require.NoError(t, m.fs.Rename("kafka/"+e.Name(), "other/"+e.Name()))
					require.NoError(t, m.fs.Symlink("../other/"+e.Name(), "kafka/"+e.Name()))
					require.NoError(t, vfs.WriteFileAtomic(m.fs, "other/"+e.Name()+"/._00000000000000000000.log", []byte("attributes")))
				}
			}
			require.NoError(t, m.run(func(o *Options) { o.How = how }))
			require.NoError(t, vfs.RemoveAll(m.fs, "other"))
			require.Equal(t, kafkaServed(t), m.served())
		})
	}
}
