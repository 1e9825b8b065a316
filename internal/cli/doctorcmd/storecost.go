package doctorcmd

import (
	"fmt"
	"time"

	"github.com/tidemark-io/tidemark/internal/node/config"
	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
)

// The list prices of S3 Standard in us-east-1, in dollars.
const (
	pricePerPut      = 0.005 / 1000
	pricePerTiBMonth = 0.023 * 1024
	// idleNodePerMonth is mostly the check that a node still reaches the store.
	idleNodePerMonth = 1
	month            = 30 * 24 * time.Hour
)

// estimateCost prices the PUTs of the WAL, which are most of a node's requests, with the intervals that it is configured with.
func estimateCost(s config.Server) Finding {
	if s.WALStore != "" && (streamhost.IsLocalStore(s.WALStore) || streamhost.IsDirectoryBucket(s.WALStore)) {
		return Okay("store cost", "at S3's list prices, a month of one node: $%d idle and $%.0f for each TiB stored, without the WAL store",
			idleNodePerMonth, pricePerTiBMonth)
	}
	inBucket := streamhost.Config{Store: "s3://any", Streams: s.Streams} // a directory has other defaults, and no prices
	engine, _ := inBucket.EngineConfig()                                 // the settings were checked when they were loaded
	steady := engine.WALBatchInterval
	blocked := min(engine.WALBlockedInterval, steady)
	return Okay("store cost", "at S3's list prices, a month of one node: $%d idle, %s with steady writes, %s with writers that wait; "+
		"and $%.0f for each TiB stored", idleNodePerMonth, monthlyPuts(steady), monthlyPuts(blocked), pricePerTiBMonth)
}

func monthlyPuts(interval time.Duration) string {
	if interval == 0 {
		return "a PUT for every write"
	}
	return fmt.Sprintf("up to $%.0f", idleNodePerMonth+pricePerPut*float64(month/interval))
}
