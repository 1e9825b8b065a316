package registry

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/storecatalog"
	"github.com/tidemark-io/tidemark/internal/service/registry/registrytest"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
)

func fixed(subject string, size int) schema.Version {
	text := fmt.Sprintf(`{"type":"fixed","name":"F","size":%d}`, size)
	return schema.Version{Subject: subject, Definition: schema.Definition{Format: schema.Avro, Text: text}}
}

func register(t *testing.T, r *Registry, v schema.Version) Entry {
	t.Helper()
	e, _, err := r.Register(t.Context(), v, false)
	require.NoError(t, err)
	return e
}

// cluster is a metadata log with a catalog in an object store that can fail.
type cluster struct {
	*meta.Log
	storeFails func() bool

	mu    sync.Mutex
	saved *meta.State
}

func newCluster(t *testing.T, storeFails func() bool) *cluster {
	c := &cluster{Log: registrytest.Log(t, meta.NewestLevel), storeFails: storeFails}
	c.saved = c.View()
	c.AfterPropose(func(_ context.Context, before *meta.State, commands []meta.Command) error {
		if !storecatalog.MustSave(before, commands) {
			return nil
		}
		if storeFails() {
			return errors.New("the store is unavailable")
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		c.saved = c.View()
		return nil
	})
	return c
}

// recovered returns a cluster that has only what the catalog has.
func (c *cluster) recovered(t *testing.T) *cluster {
	next := newCluster(t, c.storeFails)
	for key, pair := range c.saved.List("schemas/") {
		_, _ = next.Do(t.Context(), meta.PutKv{Key: key, Value: pair.Value}) // only saving can fail
	}
	next.saved = next.View()
	return next
}

// slowNode proposes late, and sometimes stops between two commands.
type slowNode struct {
	*cluster
	faults *atomic.Bool
	intN   func(n int) int
}

func (n slowNode) Propose(ctx context.Context, commands ...meta.Command) (results []meta.Result, err error) {
	for _, command := range commands {
		for range n.intN(20) {
			runtime.Gosched()
		}
		if n.faults.Load() && n.intN(12) == 0 {
			return nil, errors.New("the node stopped")
		}
		result, err := n.cluster.Propose(ctx, command)
		if err != nil {
			return nil, err
		}
		results = append(results, result...)
	}
	return results, nil
}

func TestAnIDNeverMeansTwoSchemasAndNoRegistrationIsLost(t *testing.T) {
	var faults atomic.Bool
	var mu sync.Mutex
	shared := rand.New(rand.NewPCG(sweep.Seed(t), 0))
	intN := func(n int) int {
		mu.Lock()
		defer mu.Unlock()
		return shared.IntN(n)
	}
	c := newCluster(t, func() bool { return faults.Load() && intN(6) == 0 })
	require.NoError(t, New(c, 0).SetConfig(t.Context(), Global, "NONE", nil))
	var meanings, kept sync.Map // id to text, and id to subject
	for round := range uint64(8) {
		faults.Store(true)
		var wg sync.WaitGroup
		for node := range uint64(3) {
			r, random := New(slowNode{c, &faults, intN}, 0), rand.New(rand.NewPCG(round, node))
			wg.Go(func() {
				for range 25 {
					subject := []string{"kept-a", "kept-b", "deleted-a", "deleted-b"}[random.IntN(4)]
					if strings.HasPrefix(subject, "deleted") && random.IntN(3) == 0 {
						_, _ = r.DeleteSubject(t.Context(), subject, false)
						_, _ = r.DeleteSubject(t.Context(), subject, true)
						continue
					}
					v := fixed(subject, int(round)*10+random.IntN(20))
					e, _, err := r.Register(t.Context(), v, false)
					if err != nil {
						continue
					}
					meaning, _ := meanings.LoadOrStore(e.ID, v.Text)
					assert.Equal(t, meaning, v.Text, "id %d", e.ID)
					if strings.HasPrefix(subject, "kept") {
						kept.Store(e.ID, subject)
					}
				}
			})
		}
		wg.Wait()
		faults.Store(false)
		c = c.recovered(t)
		r, count := New(c, 0), 0
		for id, subject := range kept.Range {
			s, err := r.ByID(t.Context(), id.(int32))
			require.NoError(t, err)
			meaning, _ := meanings.Load(id)
			require.Equal(t, meaning, s.Text)
			present, err := r.InSubject(t.Context(), subject.(string), s.ID)
			require.NoError(t, err)
			require.True(t, present)
			count++
		}
		require.NotZero(t, count)
	}
}

func TestWhileTheStoreIsUnavailableKnownSchemasAreServedAndNewOnesAreNot(t *testing.T) {
	var down atomic.Bool
	r := New(newCluster(t, down.Load), 0)
	known := register(t, r, fixed("known", 1))
	down.Store(true)
	for range 2 {
		_, _, err := r.Register(t.Context(), fixed("new", 2), false)
		require.ErrorIs(t, err, meta.ErrOutcomeUnknown)
	}
	s, err := r.State(t.Context())
	require.NoError(t, err)
	found, err := r.Lookup(t.Context(), s, "known", fixed("", 1).Definition, false)
	require.NoError(t, err)
	require.Equal(t, known, found)
	_, err = r.ByID(t.Context(), known.ID+1)
	require.ErrorIs(t, err, errPending)
	down.Store(false)
	require.Equal(t, Entry{Version: 1, ID: known.ID + 1}, register(t, r, fixed("new", 2)))
}

func TestAPermanentDeleteFreesTheTextAndKeepsTheIDTaken(t *testing.T) {
	log := registrytest.Log(t, meta.NewestLevel)
	r := New(log, 0)
	first := register(t, r, fixed("a", 1))
	require.Equal(t, first, register(t, r, fixed("b", 1)))
	for _, subject := range []string{"a", "b"} {
		for _, permanent := range []bool{false, true} {
			_, err := r.ByID(t.Context(), first.ID)
			require.NoError(t, err)
			_, err = r.DeleteSubject(t.Context(), subject, permanent)
			require.NoError(t, err)
		}
	}
	_, err := r.ByID(t.Context(), first.ID)
	require.ErrorIs(t, err, schema.ErrNotFound)
	left, _ := log.View().Get(idKey(first.ID))
	require.Less(t, len(left.Value), 64)

	other := fixed("a", 2)
	require.Equal(t, Entry{Version: 1, ID: first.ID + 1}, register(t, r, other))
	other.Subject, other.ID = "c", first.ID
	require.ErrorIs(t, r.Import(t.Context(), other), ErrConflict)
}

func TestAnImportKeepsIDsAndCanBeRepeated(t *testing.T) {
	r := New(registrytest.Log(t, meta.NewestLevel), 0)
	base := fixed("base", 1)
	base.ID, base.Version, base.GUID[0] = 40, 3, 1
	user := schema.Version{Subject: "user", ID: 41, Version: 1, Definition: schema.Definition{
		Format: schema.Avro, Text: `["null","F"]`, References: []schema.Reference{{Name: "F", Subject: "base", Version: 3}},
	}}
	require.ErrorIs(t, r.Import(t.Context(), user), schema.ErrNotFound)
	for _, v := range []schema.Version{base, user, base, user} {
		require.NoError(t, r.Import(t.Context(), v))
	}
	s, err := r.ByGUID(t.Context(), base.GUID)
	require.NoError(t, err)
	require.Equal(t, base.ID, s.ID)
	require.EqualValues(t, 42, register(t, r, fixed("own", 2)).ID)

	user.Deleted = true
	require.NoError(t, r.Import(t.Context(), user))
	_, err = r.Latest(t.Context(), "user")
	require.ErrorIs(t, err, schema.ErrNotFound)
	base.ID = 50
	require.ErrorIs(t, r.Import(t.Context(), base), ErrConflict)
}

func TestAFlawedSchemaIsImportedAndFoundButNotRegistered(t *testing.T) {
	for i, text := range []string{`{"type":"record","name":"R","fields":[{"name":"f","type":"string","default":null}]}`, `["int","int"]`} {
		r := New(registrytest.Log(t, meta.NewestLevel), 0)
		v := schema.Version{Subject: "s", Definition: schema.Definition{Format: schema.Avro, Text: text}}
		_, _, err := r.Register(t.Context(), v, false)
		require.ErrorIs(t, err, schema.ErrInvalid)

		imported := v
		imported.ID = 7
		require.NoError(t, r.Import(t.Context(), imported))
		s, err := r.ByID(t.Context(), 7)
		require.NoError(t, err)
		require.Equal(t, text, s.Text)
		require.Equal(t, i == 1, s.Opaque() != nil)
		require.EqualValues(t, 7, register(t, r, v).ID, "its producers go on")
		_, _, err = r.Register(t.Context(), fixed("s", 1), false)
		require.ErrorContains(t, err, "incompatible")
	}
}

func TestACheckEndsWithItsCaller(t *testing.T) {
	r := New(registrytest.Log(t, meta.NewestLevel), 0)
	s, err := r.Local()
	require.NoError(t, err)
	done, err := r.waitToParse(t.Context(), true)
	require.NoError(t, err)
	defer done()
	ctx, cancel := context.WithCancel(t.Context())
	go cancel()
	_, err = r.Check(ctx, s, "s", 0, fixed("s", 1).Definition)
	require.ErrorIs(t, err, context.Canceled)
}

func TestANewerFormatStopsChanges(t *testing.T) {
	log := registrytest.Log(t, meta.NewestLevel)
	_, err := log.Do(t.Context(), meta.PutKv{Key: commitKey, Value: []byte{recordFormat + 1}})
	require.NoError(t, err)
	_, _, err = New(log, 0).Register(t.Context(), fixed("a", 1), false)
	require.ErrorContains(t, err, "upgrade the node")
}

func TestTheLargestSubjectCanBeDeletedInOneCommit(t *testing.T) {
	const firstID = 2_000_000_000
	name := strings.Repeat("s", maxSubjectBytes)
	s := &State{schemas: map[int32]*schemaRecord{}}
	var record subjectRecord
	var versions []int32
	for i := range int32(maxVersions) {
		s.schemas[firstID+i] = &schemaRecord{}
		record.Versions = append(record.Versions, Entry{Version: firstID + i, ID: firstID + i, Deleted: true})
		versions = append(versions, firstID+i)
	}
	s.subjects = map[string]subjectRecord{name: record}
	_, err := s.planVersion(name, Entry{Version: 1}, nil)
	require.ErrorContains(t, err, "too many versions")
	writes, err := s.planDelete(name, versions, true)
	require.NoError(t, err)
	require.LessOrEqual(t, len(writes[0].Key), meta.MaxKeyBytes)
	require.Less(t, len(encodeRecord(commitRecord{Writes: writes})), meta.MaxValueBytes)
}

// BenchmarkRegistry measures, with 10,000 subjects, a new version and the lookup that a validating broker makes for a batch.
func BenchmarkRegistry(b *testing.B) {
	log := registrytest.Log(b, meta.NewestLevel)
	const subjects = 10_000
	var puts []meta.Command
	for i := int32(1); i <= subjects; i++ {
		parsed, err := schema.Parse(fixed("", int(i)).Definition, nil)
		require.NoError(b, err)
		puts = append(puts, meta.PutKv{Key: idKey(i), Value: encodeRecord(newSchemaRecord(parsed, parsed.Definition))},
			meta.PutKv{Key: fmt.Sprint(subjectPrefix, i), Value: encodeRecord(subjectRecord{Versions: []Entry{{Version: 1, ID: i}}})})
	}
	_, err := log.Propose(b.Context(), puts...)
	require.NoError(b, err)
	r, next := New(log, 0), subjects
	b.Run("Register", func(b *testing.B) {
		for b.Loop() {
			next++
			_, _, err := r.Register(b.Context(), fixed(fmt.Sprint(next), next), false)
			require.NoError(b, err)
		}
	})
	b.Run("InSubject", func(b *testing.B) {
		for b.Loop() {
			if present, _ := r.InSubject(b.Context(), "1", 1); !present {
				b.Fatal("it is absent")
			}
		}
	})
}

func TestASchemaThatTakesTooMuchMemoryIsRefusedUnlessItIsStored(t *testing.T) {
	log := registrytest.Log(t, meta.NewestLevel)
	wide := schema.Version{Subject: "s", Definition: schema.Definition{Format: schema.Avro, Text: `{"type":"int","x":[` + strings.Repeat("0,", 5000) + `0]}`}}
	small := New(log, 1<<20)
	_, _, err := small.Register(t.Context(), wide, false)
	require.ErrorIs(t, err, schema.ErrTooLarge)
	require.ErrorContains(t, err, "--memory-limit")
	e, _, err := New(log, 0).Register(t.Context(), wide, false)
	require.NoError(t, err)
	stored, err := small.ByID(t.Context(), e.ID)
	require.NoError(t, err)
	require.NoError(t, stored.Opaque())
}

func TestTheMemoryOfParsingAndOfCachedSchemasIsReported(t *testing.T) {
	const parseBytes = 64 << 20
	r := New(registrytest.Log(t, meta.NewestLevel), parseBytes)
	done, err := r.waitToParse(t.Context(), true)
	require.NoError(t, err)
	require.EqualValues(t, parseBytes, r.HeldBytes())
	done()
	require.Zero(t, r.HeldBytes())

	definition := schema.Definition{Format: schema.Avro, Text: `"int"`}
	e, _, err := r.Register(t.Context(), schema.Version{Subject: "s", Definition: definition}, false)
	require.NoError(t, err)
	_, err = r.ByID(t.Context(), e.ID)
	require.NoError(t, err)
	require.Equal(t, definition.Cost(), r.HeldBytes())
}
