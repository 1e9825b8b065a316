package cluster

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/tidemark-io/tidemark/internal/testing/statementmodel"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/objstore/cloud"
)

func TestStatementsOnLogsWithLakesAndViewsKeepWhatWasAcknowledgedThroughKillsAndRecoveries(t *testing.T) {
	seed := sweep.Seed(t)
	random := rand.New(rand.NewPCG(seed, 1))
	args := append([]string{"--sql-python", install.Path("venv", "bin", "python")}, quickTimeouts...)
	f := prepare(t, Options{Store: true, Postgres: true, Args: args}).startAll()
	f.must(f.AwaitHealthy(f.ctx))
	store, err := cloud.Open(f.ctx, f.StoreURL, cloud.Options{})
	f.must(err)
	defer func() { assert.NoError(t, store.Close()) }()

	var nodes []statementmodel.Node
	for _, n := range f.Nodes {
		nodes = append(nodes, statementmodel.Node{Postgres: n.PostgresAddr, Flight: n.FlightAddr(), HTTP: n.HTTPAddr()})
	}
	kill := func(awaitsFailover bool) {
		killed := f.Nodes[random.IntN(len(f.Nodes))]
		f.must(killed.Kill())
		if awaitsFailover {
			f.awaitFailover(killed)
		}
		f.must(f.Start(f.ctx, killed))
		f.must(f.AwaitHealthy(f.ctx))
	}
	recoverCluster := func() {
		f.loseAllButTheStore()
		f.followManual(1, f.Nodes[0].DataDir())
		f.must(f.Start(f.ctx, f.Nodes...))
		f.must(f.AwaitHealthy(f.ctx))
	}
	faults := []statementmodel.Fault{{Run: func() { kill(true) }}, {Run: func() { kill(false) }}, {Run: recoverCluster, IsRecovery: true}}
	statementmodel.Run(t, statementmodel.Options{
		Seed: seed, Nodes: nodes, Store: store, StoreURL: "s3://tidemark/", HasWorkers: true,
		Faults: slices.Repeat(faults, sweep.Count(1, 3)), Statements: int64(sweep.Count(10, 25)),
	})
}
