package streamhost

import (
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/stream"
	streamcatalog "github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/internal/meta/storecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/policy"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/mem"
)

// usedBucket returns a bucket in which the cluster "first" has the data object 0.
func usedBucket(t *testing.T) func() objstore.Store {
	bucket := mem.NewBucket(time.Now)
	open := func() objstore.Store { return bucket.Open() }
	n := newStreamNode(t, metatest.NewMemory("first"), open)
	e, err := n.Engine(t.Context())
	require.NoError(t, err)
	write(t, e)
	require.NoError(t, n.Close(t.Context()))
	return open
}

func TestASecondClusterIsRefusedByName(t *testing.T) {
	_, err := newStreamNode(t, metatest.NewMemory("second"), usedBucket(t)).Engine(t.Context())
	var foreign *ForeignStoreError
	require.ErrorAs(t, err, &foreign)
	require.Equal(t, "first", foreign.Owner)
}

func TestOneOfTwoSimultaneousClustersOwnsTheStore(t *testing.T) {
	store := mem.New()
	require.NoError(t, claim(t.Context(), store, "a"))
	require.NoError(t, claim(t.Context(), store, "a"))
	require.ErrorContains(t, claim(t.Context(), store, "b"), "belongs to cluster a")
}

func TestAClusterThatSharesAStoreAlreadyWarnsAndKeepsTheOthersObjects(t *testing.T) {
	open := usedBucket(t)
	n := newStreamNode(t, metatest.NewMemory("second"), open)
	n.config.GCGrace = time.Nanosecond
	require.NoError(t, n.member.RaiseLevel(t.Context(), meta.NewestLevel))
	mark, err := PutMark(t.Context(), open(), "second")
	require.NoError(t, err)
	_, err = n.log.Propose(t.Context(), mark, meta.PrepareObjects{Node: 1, NodeEpoch: n.member.Epoch(), Count: 1})
	require.NoError(t, err)
	e, err := n.Engine(t.Context())
	require.NoError(t, err)
	require.Contains(t, n.Warnings()[0], "shared with cluster first")

	key := format.DataKey(format.DefaultNamespace, 0)
	require.NoError(t, e.Clean(t.Context()))
	require.NoError(t, n.options(n.placeOf(WALRecord{})).Data.Delete(t.Context(), key), "as after a failed upload")
	_, err = open().Head(t.Context(), key)
	require.NoError(t, err)
}

func TestClustersThatShareAStoreUploadWithoutCollisions(t *testing.T) {
	open := usedBucket(t)
	var engines []*stream.Engine
	for _, cluster := range []string{"second", "third"} {
		n := newStreamNode(t, metatest.NewMemory(cluster), open)
		require.NoError(t, n.member.RaiseLevel(t.Context(), meta.LevelRecovery))
		mark, err := PutMark(t.Context(), open(), cluster)
		require.NoError(t, err)
		_, err = n.log.Do(t.Context(), mark)
		require.NoError(t, err)
		e, err := n.Engine(t.Context())
		require.NoError(t, err)
		engines = append(engines, e)
	}
	for _, e := range engines {
		write(t, e)
		require.NoError(t, e.Upload(t.Context()))
	}
	highest, _, err := highestObject(t.Context(), open())
	require.NoError(t, err)
	require.Greater(t, int64(highest), int64(objectIDGap))
}

func TestMetadataOlderThanTheStoreStopsTheNode(t *testing.T) {
	for _, withCatalog := range []bool{true, false} {
		open := usedBucket(t)
		if !withCatalog {
			saved, err := objstore.ListAll(t.Context(), open().List, storecatalog.Prefix)
			require.NoError(t, err)
			for _, o := range saved {
				require.NoError(t, open().Delete(t.Context(), o.Key))
			}
		}
		_, err := newStreamNode(t, metatest.NewMemory("first"), open).Engine(t.Context())
		require.True(t, storecatalog.IsStale(err), "%v", err)
	}
}

func TestTheCatalogIsAheadOfAppendsUploadsAndTrims(t *testing.T) {
	bucket := mem.NewBucket(time.Now)
	n := newStreamNode(t, metatest.NewMemory("c"), func() objstore.Store { return bucket.Open() })
	n.loops.end() // nothing saves in the background
	saved := func(id streamcatalog.StreamID) streamcatalog.Stream {
		loaded, err := storecatalog.Load(t.Context(), bucket.Open(), "c", nil)
		require.NoError(t, err)
		row, _ := loaded.State.Stream(id)
		return row
	}
	e, err := n.Engine(t.Context())
	require.NoError(t, err)
	id := write(t, e)
	require.True(t, saved(id).Opened)
	require.NoError(t, e.Upload(t.Context()))
	require.EqualValues(t, 3, saved(id).End)
	s, err := e.OpenStream(t.Context(), id, 1)
	require.NoError(t, err)
	require.NoError(t, s.Trim(t.Context(), 2))
	require.EqualValues(t, 2, saved(id).Start)
}

func TestARevocationIsInTheCatalogWhenItIsAcknowledged(t *testing.T) {
	bucket := mem.NewBucket(time.Now)
	n := newStreamNode(t, metatest.NewMemory("c"), func() objstore.Store { return bucket.Open() })
	n.loops.end() // nothing saves in the background
	n.log.AfterPropose(n.saveProposed)
	e, err := n.Engine(t.Context())
	require.NoError(t, err)
	write(t, e)
	users, err := policy.Open(n.log, slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	acls := []auth.ACL{{
		Type: auth.TopicResource, Name: "t", Pattern: auth.Literal, Principal: "User:a", Host: "*", Operation: auth.Read, Permission: auth.Allow,
	}}
	id := auth.CredentialID{User: "a", Mechanism: auth.SHA256}
	credential, err := auth.NewCredential(id, "secret")
	require.NoError(t, err)
	for _, change := range []auth.Change{
		{CreateACLs: acls}, {DeleteACLs: acls}, {SetCredentials: []auth.Credential{credential}}, {DeleteCredentials: []auth.CredentialID{id}},
	} {
		before := n.log.View().Index()
		require.NoError(t, users.Apply(t.Context(), "test", change))
		loaded, err := storecatalog.Load(t.Context(), bucket.Open(), "c", nil)
		require.NoError(t, err)
		require.Greater(t, loaded.State.Index(), before, "%+v", change)
	}
}

func TestThePublicURLHasNoSecrets(t *testing.T) {
	require.Equal(t, "s3://b/p?region=r", PublicURL("s3://b/p?region=r&token=secret&endpoint=http://user:secret@host"))
	require.Equal(t, "/objects", PublicURL("file:///objects"))
	require.Empty(t, PublicURL("s3://key:/secret@b"))
	require.Equal(t, "s3://b/a:b@c", PublicURL("s3://b/a:b@c"))
}
