// Package memplan divides the memory limit of a node. Every use that grows with the limit has its share here, and nowhere else.
//
// Caches and buffers that fill up by themselves have shares of their own. Calls in progress draw on one pool, so that each
// kind can have much while the others are idle. A test checks the sum. Memory that is not in use can be lent: see [Plan.Loan].
package memplan

import (
	"cmp"
	"sync/atomic"

	"github.com/tidemark-io/tidemark/internal/base/budget"
)

const (
	kib = 1 << 10
	mib = 1 << 20
	gib = 1 << 30
)

// Share is the part of the memory limit for one use.
type Share struct {
	divisor     int64
	least, most int64 // bytes; a most of 0 is no bound
	unlimited   int64 // bytes without a limit; 0 leaves it to the user's own default
	copies      int64 // how many times the node holds it; 0 is once
}

// Of returns the share in bytes under a memory limit in bytes, which is 0 if there is none.
func (s Share) Of(limit int64) int64 {
	if limit <= 0 {
		return s.unlimited
	}
	share := max(limit/s.divisor, s.least)
	return min(share, cmp.Or(s.most, share))
}

// fixedShares lists the shares outside the pool, for the test of their sum.
var fixedShares []Share

func fixed(s Share) Share {
	fixedShares = append(fixedShares, s)
	return s
}

// The shares that are outside the pool. What they and the pool leave is for connections, groups, metadata and garbage.
var (
	Streams          = fixed(Share{divisor: 4, least: 16 * mib})                                  // the stream engine
	KeyedBuckets     = fixed(Share{divisor: 8, unlimited: 512 * mib})                             // primary-key buckets, of which each takes 1 MiB or more; 3/8 of it caches rows
	Ingestion        = fixed(Share{divisor: 32, least: 8 * mib, unlimited: 128 * mib, copies: 2}) // records in ingestion; their rows
	Uploads          = fixed(Share{divisor: 32, least: 10 * mib})                                 // parts of tier and snapshot uploads
	TierCache        = fixed(Share{divisor: 32, most: 256 * mib, unlimited: 256 * mib})           // tiered reads
	CompactionKeys   = fixed(Share{divisor: 32, most: 64 * mib, unlimited: 64 * mib})             // keys of topics being compacted
	PendingLogins    = fixed(Share{divisor: 32, least: 16 * mib, unlimited: 256 * mib})           // Flight connections without a login
	ObjectTopicCache = fixed(Share{divisor: 64, most: 64 * mib, unlimited: 64 * mib})             // reads of object topics
	LakeIndex        = fixed(Share{divisor: 64, least: 4 * mib, unlimited: 128 * mib})            // the lakes' index of primary keys
	LakeManifests    = fixed(Share{divisor: 128, unlimited: 64 * mib})                            // statistics of lakes' files
	Statistics       = fixed(Share{divisor: 128, unlimited: 32 * mib})                            // statistics for filters
	IdleBuffers      = fixed(Share{divisor: 128, most: 32 * mib, unlimited: 32 * mib})            // buffers kept for the next Flight writes
	SQLResults       = fixed(Share{divisor: 256, most: 16 * mib, unlimited: 16 * mib})            // cached results of queries
)

// The pool is poolEighths/8 of the limit: what Requests and Unsynced can take together, since they do not wait for it.
const poolEighths = 3

// The most that each kind of call may take of the pool.
var (
	Requests         = Share{divisor: 4, most: gib}                              // Kafka requests (queued.max.request.bytes)
	Unsynced         = Share{divisor: 8, most: 256 * mib, unlimited: 256 * mib}  // records waiting for an fsync
	ZoneReads        = Share{divisor: 32, most: 256 * mib, unlimited: 256 * mib} // records of object topics that other zones lead
	ZoneWrites       = Share{divisor: 16, most: 512 * mib, unlimited: 512 * mib} // batches on their way from or to other zones
	LakeRounds       = Share{divisor: 8, unlimited: 512 * mib}                   // rounds of lakes
	LakeReads        = Share{divisor: 4, unlimited: gib}                         // reads of rows that have left the log for the lake
	LakeFiles        = Share{divisor: 8, unlimited: 512 * mib}                   // lists of lakes' files, 0.6 KiB each; those in use may exceed it
	Rebuilds         = Share{divisor: 16, unlimited: 128 * mib}                  // rows in rebuilds, of which two run at once
	SchemaParsing    = Share{divisor: 6, least: 32 * mib}                        // parsing new schemas; half as much again keeps parsed ones
	KeyedWrites      = Share{divisor: 16, unlimited: 256 * mib}                  // large writes to primary-key buckets
	Lookups          = Share{divisor: 16, unlimited: 256 * mib, copies: 2}       // large lookups; forwarded ones
	HTTPBodies       = Share{divisor: 8, unlimited: 512 * mib}                   // bodies of events sent over HTTP, and their records
	Decoding         = Share{divisor: 16, unlimited: 256 * mib}                  // decoding large Flight batches
	LargeBatches     = Share{divisor: 16, unlimited: 256 * mib, copies: 2}       // receiving Flight batches above 4 MiB; forwarded ones
	SmallBatches     = Share{divisor: 32, unlimited: 128 * mib, copies: 4}       // the same for smaller batches, and for undoing gRPC compression
	SQLWrites        = Share{divisor: 4}                                         // INSERT and COPY above 64 KiB
	SQLLargeRows     = Share{divisor: 8}                                         // those with a row above 4 MiB, in addition
	PostgresMessages = Share{divisor: 4}                                         // messages of PostgreSQL's clients above 16 KiB
	PostgresResults  = Share{divisor: 4}                                         // the results that they are reading
	Documents        = Share{divisor: 64, unlimited: 64 * mib, copies: 2}        // other Flight messages above 16 KiB; undoing their compression
)

// Tails is the part of Unsynced that holds the newest records of disk logs, until their segments are written.
var Tails = Share{divisor: 32, most: 64 * mib, unlimited: 64 * mib}

// What idle clients of PostgreSQL may keep. It counts against the pool, but does not wait for it, so that a full pool refuses no login.
var (
	PostgresConnections = Share{divisor: 8} // 64 KiB each
	PostgresStatements  = Share{divisor: 8} // prepared statements, and the values of their parameters
)

// LargeRows is for the batches above 4 MiB, or with rows of 1 MiB, that clients are reading; half as much again is for forwarded ones.
// It counts against the pool, but does not wait for it.
var LargeRows = Share{divisor: 4}

// Filters is for parsing the filters and queries above 4 KiB. It counts against the pool, but does not wait for it, since its users
// may hold some of that.
var Filters = Share{divisor: 8}

// FlightWindow is what each Flight call may hold of a message that waits. It is in no sum, since calls are not counted.
var FlightWindow = Share{divisor: 4096, least: 64 * kib, most: 4 * mib, unlimited: mib}

// OpenBuckets is what the goroutines and state of open buckets may take before unused ones close early. It is in no sum, since only
// a burst of writes to thousands of partitions reaches it.
var OpenBuckets = Share{divisor: 4, unlimited: gib}

// Plan is the memory of one node. The zero value has no limit.
type Plan struct {
	limit    int64
	pool     *budget.Pool
	withheld *atomic.Int64 // see Withhold
}

// New returns the plan for a memory limit in bytes, which is 0 if there is none.
func New(limit int64) Plan {
	if limit <= 0 {
		return Plan{}
	}
	return Plan{limit: limit, pool: budget.NewPool(poolBytes(limit)), withheld: new(atomic.Int64)}
}

func poolBytes(limit int64) int64 { return limit / 8 * poolEighths }

// Bytes returns the size of a share.
func (p Plan) Bytes(s Share) int64 { return s.Of(p.limit) }

// Pool returns the pool, which is nil without a limit.
func (p Plan) Pool() *budget.Pool { return p.pool }

// NewBudget returns a budget of the size of a share, in bytes, that draws on the pool.
func (p Plan) NewBudget(s Share) *budget.Budget { return p.pool.NewBudget(p.Bytes(s)) }

// Bound is [Plan.NewBudget] for a share that bounds nothing without a memory limit. It then returns nil.
func (p Plan) Bound(s Share) *budget.Budget {
	if p.limit <= 0 {
		return nil
	}
	return p.NewBudget(s)
}

// Counted is [Plan.Bound] for a budget that never waits for the pool, but leaves less of it to the others.
func (p Plan) Counted(s Share) *budget.Budget {
	if p.limit <= 0 {
		return nil
	}
	b := budget.New(p.Bytes(s))
	p.pool.Count(func() int64 {
		held, _ := b.Used()
		return held
	})
	return b
}
