package laketypes_test

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/iceberg-go"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketypes"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
)

// versionOf numbers the fields of a schema depth first.
func versionOf(schema *arrow.Schema) arrowcast.Version {
	v := arrowcast.Version{Schema: schema, Nested: map[int32][]int32{}}
	var last int32
	var number func([]arrow.Field) []int32
	number = func(fields []arrow.Field) (ids []int32) {
		for _, f := range fields {
			last++
			id := last
			ids = append(ids, id)
			if children := arrowcast.Children(f.Type); len(children) > 0 {
				v.Nested[id] = number(children)
			}
		}
		return ids
	}
	v.Fields = number(schema.Fields())
	return v
}

func mappingOf(t *testing.T, version arrowcast.Version) *laketypes.Mapping {
	t.Helper()
	m, err := laketypes.New(version)
	require.NoError(t, err)
	return m
}

// paths returns the full name of each field, as Iceberg's libraries index it.
func paths(prefix string, fields []iceberg.NestedField) (all []string) {
	for _, f := range fields {
		all = append(all, prefix+f.Name)
		if nested, ok := f.Type.(iceberg.NestedType); ok {
			all = append(all, paths(prefix+f.Name+".", nested.Fields())...)
		}
	}
	return all
}

func TestANameThatAnEngineRefusesGetsAnUnderscore(t *testing.T) {
	for columns, want := range map[string]string{
		`user struct<name int8>, "user.id" int8, "null" int8`:       "user user.name user.id null",
		`user struct<name int8>, "user.name" int8`:                  "user user.name user.name_",
		`"user.name" int8, user struct<name int8>`:                  "user.name user user.name_",
		`a struct<b int8>, "a.b" int8, "a.b_" int8`:                 "a a.b a.b__ a.b_",
		`a struct<b int8, b_ int8>, "a.b" int8`:                     "a a.b a.b_ a.b__",
		`"a.element" int8, a list<int8>`:                            "a.element a_ a_.element",
		`m map<string, int8>, "m.value" int8`:                       "m m.key m.value m.value_",
		`"s._empty" int8, s struct<n null>`:                         "s._empty s_ s_._empty",
		`_partition int32, s struct<_partition int32, "null" bool>`: "_partition_ s s._partition s.null_",
		`__filename string, "σ" int8, "ς" int8`:                     "__filename_ σ ς_",
	} {
		m := mappingOf(t, versionOf(arrowtest.Schema(columns)))
		require.Equal(t, want, strings.Join(paths("", m.Iceberg()), " "), columns)
	}
}

func TestTheNewerFieldIsRenamedWhereverItStands(t *testing.T) {
	version := versionOf(arrowtest.Schema(`user struct<name int8>, "user.name" int8`))
	version.Nested[1] = []int32{4}
	m := mappingOf(t, version)
	require.Equal(t, []string{"user", "user.name_", "user.name"}, paths("", m.Iceberg()))
	require.Equal(t, []string{`column "user": engines see the name "name" as "name_"`}, m.Notes())
}

func TestOnlyTheSourceOfAnIdentityPartitionSharesItsName(t *testing.T) {
	m, err := laketypes.NewPartitioned(versionOf(arrowtest.Schema("region string, ts_day string")), map[string]int32{"region": 1, "ts_day": 0})
	require.NoError(t, err)
	require.Equal(t, []string{"region", "ts_day_"}, paths("", m.Iceberg()))
}

func randomFields(r *rand.Rand, depth int) (fields []arrow.Field) {
	names := []string{"a", "A", "a_", "a.a", "a.a_", "a_.a", "a.element", "element", "null", "_pos", "a\x00", "_tidemark", "_tidemark\x00", "\xff"}
	for _, at := range r.Perm(len(names))[:1+r.IntN(6)] {
		f := arrow.Field{Name: names[at], Type: arrow.PrimitiveTypes.Int64, Nullable: true}
		if depth > 0 && r.IntN(2) == 0 {
			f.Type = arrow.StructOf(randomFields(r, depth-1)...)
		}
		if r.IntN(4) == 0 {
			f.Type = arrow.ListOf(f.Type)
		}
		fields = append(fields, f)
	}
	return fields
}

func TestRandomNamesBecomeDistinct(t *testing.T) {
	for seed := range uint64(400) {
		fields := randomFields(rand.New(rand.NewPCG(1, seed)), 2)
		m := mappingOf(t, versionOf(arrow.NewSchema(fields, nil)))
		seen := map[string]bool{}
		for _, path := range paths("", m.Iceberg()) {
			require.False(t, seen[path] || strings.Contains(path, "\x00") || strings.Contains(path, "\xff"), "seed %d: %q", seed, path)
			seen[path] = true
		}
	}
}
