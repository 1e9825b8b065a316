package clustercmd

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/clusterstatus"
)

func quorumVerdict(q *clusterstatus.Quorum) string {
	text := "etcd: " + render.Plural(q.Size, "voter")
	switch {
	case q.MayFail < 0:
		return text + ", no quorum"
	case q.MayFail == 0:
		return text + ", none may fail"
	}
	return fmt.Sprintf("%s, %d may fail", text, q.MayFail)
}

func printVoters(out io.Writer, q *clusterstatus.Quorum) error {
	if q == nil {
		return nil
	}
	_, _ = fmt.Fprintf(out, "\n%s\n", quorumVerdict(q))
	t := render.NewTable(out, "VOTER", "ADDRESS", "SIZE", "STATE")
	for _, v := range q.Voters {
		size := "-"
		if v.Bytes > 0 {
			size = render.Size(v.Bytes)
		}
		t.Row(nodeList(v.Node), v.Address, size, strings.Join(append([]string{v.State}, v.Alarms...), ", "))
	}
	return t.Flush()
}

// checkQuorumWithout returns an error if the embedded etcd needs the node.
func (s *session) checkQuorumWithout(node int32) error {
	q, err := clusterstatus.FetchQuorum(s.Context(), s.client)
	if err != nil || q == nil {
		return err
	}
	return q.CheckStop(node)
}

// nodeOrVoter also finds a member of etcd that is no registered node, because it never finished a start or was only partly removed.
func (s *session) nodeOrVoter(id string) (clusterstatus.Node, error) {
	n, notFound := s.node(id)
	if notFound == nil {
		return n, nil
	}
	q, err := clusterstatus.FetchQuorum(s.Context(), s.client)
	if err != nil {
		return n, err
	}
	if q == nil {
		return n, notFound
	}
	i := slices.IndexFunc(q.Voters, func(v clusterstatus.Voter) bool {
		return v.State != clusterstatus.Absent && strconv.Itoa(int(v.Node)) == id
	})
	if i < 0 {
		return n, notFound
	}
	return clusterstatus.Node{ID: q.Voters[i].Node}, nil
}
