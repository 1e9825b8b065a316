package objstoretest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/objstore"
)

// tree holds keys whose order differs when a directory's name is compared without its slash.
var tree = []string{
	"a!", "a-b", "a.b", "a/b", "a/b.c/d", "a/b0", "a0", "ab", "b/a/a", "b/a/b", "b/a0", "b0/x", "wal/10", "wal/9", "é",
}

func (s *suite) putTree() {
	s.Helper()
	for _, key := range slices.Backward(tree) {
		s.put(key, key)
	}
}

// requireListed accepts the order of the keys' bytes, and the one in which a slash comes first.
func (s *suite) requireListed(want, got []string, what string) {
	s.Helper()
	slashFirst := slices.SortedFunc(slices.Values(want), func(a, b string) int {
		return slices.Compare(strings.Split(a, "/"), strings.Split(b, "/"))
	})
	if !slices.Equal(slashFirst, got) {
		require.Equal(s, want, got, what)
	}
}

func testListOrder(s *suite) {
	require.Empty(s, s.keys("", 0))
	s.putTree()
	s.requireListed(tree, s.keys("", 0), "all keys")
}

func testListPrefix(s *suite) {
	s.putTree()
	for prefix, want := range map[string][]string{
		"a":       {"a!", "a-b", "a.b", "a/b", "a/b.c/d", "a/b0", "a0", "ab"},
		"a/":      {"a/b", "a/b.c/d", "a/b0"},
		"a/b":     {"a/b", "a/b.c/d", "a/b0"},
		"a/b.":    {"a/b.c/d"},
		"a/b/":    {},
		"b/a":     {"b/a/a", "b/a/b", "b/a0"},
		"b/a/":    {"b/a/a", "b/a/b"},
		"b0":      {"b0/x"},
		"wal/9":   {"wal/9"},
		"zz":      {},
		"../":     {},
		"/":       {},
		"a/../":   {},
		".":       {},
		"a/b0/..": {},
	} {
		s.requireListed(want, s.keys(prefix, 0), "prefix "+prefix)
	}
}

func testListAfter(s *suite) {
	all := []string{"log/10-a", "log/11-a", "log/12-a", "log/13-a"}
	for _, key := range append([]string{"more/14"}, all...) {
		s.put(key, key)
	}
	for after, want := range map[string][]string{"log/0": all, "log/11": all[1:], "log/11-a": all[2:], "log/2": {}} {
		list := func(ctx context.Context, r objstore.ListRequest) (objstore.Page, error) {
			r.StartAfter, r.Limit = after, 2
			return s.List(ctx, r)
		}
		later := []string{}
		for o, err := range objstore.Objects(s.ctx(), list, "log/") {
			require.NoError(s, err)
			if o.Key > after {
				later = append(later, o.Key)
			}
		}
		require.Equal(s, want, later, "after "+after)
	}
}

func testListPages(s *suite) {
	s.putTree()
	for limit := 1; limit <= len(tree)+1; limit++ {
		s.requireListed(tree, s.keys("", limit), fmt.Sprint("pages of ", limit))
	}
	require.Equal(s, []string{"b/a/a", "b/a/b", "b/a0"}, s.keys("b/a", 1))
}

func testListConcurrently(s *suite) {
	var stable []string
	for i := range 20 {
		key := fmt.Sprintf("%d/stable/%02d", i%3, i)
		s.put(key, "x")
		stable = append(stable, key)
	}
	slices.Sort(stable)
	stop := make(chan struct{})
	var all sync.WaitGroup
	defer func() {
		close(stop)
		all.Wait()
	}()
	all.Go(func() {
		for i := 0; ; i++ {
			select {
			case <-stop:
				return
			default:
			}
			key := fmt.Sprintf("%d/moving/%02d", i%3, i%17)
			if err := s.Put(s.ctx(), key, nil); err != nil {
				s.Error(err)
			}
			if err := s.Delete(s.ctx(), key); err != nil {
				s.Error(err)
			}
		}
	})
	for _, limit := range []int{1, 3, 0} {
		seen := slices.DeleteFunc(s.keys("", limit), func(key string) bool { return key[2:8] == "moving" })
		require.Equal(s, stable, seen)
	}
}

func testListAfterChange(s *suite) {
	for i := range 10 {
		key := fmt.Sprintf("k/%d", i)
		s.put(key, "")
		require.Contains(s, s.keys("k/", 0), key)
		if i%2 == 0 {
			require.NoError(s, s.Delete(s.ctx(), key))
			require.NotContains(s, s.keys("k/", 0), key)
		}
	}
}

func testListLimits(s *suite) {
	for _, limit := range []int{-1, objstore.MaxPage + 1} {
		_, err := s.List(s.ctx(), objstore.ListRequest{Prefix: "p", Limit: limit})
		s.requireError(err, objstore.ErrInvalid, objstore.OpList, "p")
	}
}
