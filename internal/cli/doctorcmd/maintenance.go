package doctorcmd

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/jobapi"
)

const (
	// jobsTimeout is above the time for which the server waits for the metadata and for other nodes.
	jobsTimeout = 15 * time.Second
	// shownFailures bounds the findings about maintenance, since a full disk makes it fail for every topic.
	shownFailures = 10
)

// examineMaintenance names the compaction, erasure and other maintenance that keeps failing on any node of the server's cluster.
func examineMaintenance(ctx context.Context, address string, login ...kgo.Opt) (findings []Finding) {
	const check = "maintenance"
	list, err := askProblems(ctx, address, login)
	switch {
	case errors.Is(err, jobapi.ErrUnsupported):
		return nil
	case err != nil:
		return []Finding{warn(check, "it cannot be checked: %v", err)}
	}
	failures := list.FailingMaintenance()
	for _, f := range failures[:min(len(failures), shownFailures)] {
		findings = append(findings, warn(check, "%s of %s keeps failing on node %d: %s", f.Kind, f.Name, f.Node, f.Reason))
	}
	if more := len(failures) - shownFailures; more > 0 {
		findings = append(findings, warn(check, "and %d more; 'tidemark jobs --problems' lists all", more))
	}
	return findings
}

func askProblems(ctx context.Context, address string, login []kgo.Opt) (*jobapi.List, error) {
	ctx, cancel := context.WithTimeout(ctx, jobsTimeout)
	defer cancel()
	client, err := newClient(address, login)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	resp, err := jobapi.Call(ctx, client.SeedBrokers()[0], jobapi.Request{ProblemsOnly: true})
	if err != nil {
		return nil, err
	}
	return resp.List, nil
}
