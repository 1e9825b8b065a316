package observe

import "github.com/prometheus/client_golang/prometheus"

// EtcdState is the embedded etcd as one node has last seen it.
type EtcdState struct {
	Voters    int // members that have a vote
	Answering int // those of them that answered
	MayFail   int // negative without a quorum
	Joining   int // nodes that should vote, and do not yet
	Alarms    int

	DatabaseBytes int64  // of the largest copy
	Term          uint64 // Raft's; 0 if no voter answered
}

// Etcd observes the embedded etcd. state is called at each scrape, and returns nil while nothing is known.
func Etcd(registry prometheus.Registerer, state func() *EtcdState) {
	f := factory{registry, "etcd"}
	registry.MustRegister(&etcdCollector{
		state:     state,
		voters:    f.describe(Gauge, "voters", "Members of the embedded etcd that have a vote. Every node asks them all, every 5 to 15 s."),
		answering: f.describe(Gauge, "voters_answering", "Voters that answered this node."),
		mayFail:   f.describe(Gauge, "voters_may_fail", "How many more voters can stop while a quorum remains. Negative if this node finds no quorum."),
		joining:   f.describe(Gauge, "voters_joining", "Nodes that should vote, but are learners or have not joined."),
		alarms:    f.describe(Gauge, "alarms", "Alarms of etcd, such as a full database. Metadata cannot change during one."),
		bytes:     f.describe(Gauge, "database_bytes", "Bytes of the largest database among the voters that answered."),
		term:      f.describe(Gauge, "term", "Raft's term, which rises with each election. Absent while no voter answers."),
		syncs: map[string]*prometheus.Desc{
			"etcd_disk_wal_fsync_duration_seconds": f.describe(Histogram, "wal_sync_seconds",
				"Time that this voter took to sync etcd's log. Elections follow when it nears etcd-election-timeout."),
			"etcd_disk_backend_commit_duration_seconds": f.describe(Histogram, "commit_seconds",
				"Time that this voter took to commit and sync etcd's database."),
		},
	})
}

type etcdCollector struct {
	state func() *EtcdState

	voters, answering, mayFail, joining, alarms, bytes, term *prometheus.Desc
	// syncs are etcd's own histograms, by the names that they have in Prometheus's default registry.
	syncs map[string]*prometheus.Desc
}

// Describe implements prometheus.Collector.
func (c *etcdCollector) Describe(to chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{c.voters, c.answering, c.mayFail, c.joining, c.alarms, c.bytes, c.term} {
		to <- d
	}
	for _, d := range c.syncs {
		to <- d
	}
}

// Collect implements prometheus.Collector.
func (c *etcdCollector) Collect(to chan<- prometheus.Metric) {
	c.collectSyncs(to)
	s := c.state()
	if s == nil {
		return
	}
	gauge := func(d *prometheus.Desc, value float64) {
		to <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value)
	}
	gauge(c.voters, float64(s.Voters))
	gauge(c.answering, float64(s.Answering))
	gauge(c.mayFail, float64(s.MayFail))
	gauge(c.joining, float64(s.Joining))
	gauge(c.alarms, float64(s.Alarms))
	gauge(c.bytes, float64(s.DatabaseBytes))
	if s.Term > 0 {
		gauge(c.term, float64(s.Term))
	}
}

func (c *etcdCollector) collectSyncs(to chan<- prometheus.Metric) {
	families, _ := prometheus.DefaultGatherer.Gather() // it returns what it could gather
	for _, family := range families {
		desc := c.syncs[family.GetName()]
		if desc == nil {
			continue
		}
		h := family.GetMetric()[0].GetHistogram()
		buckets := map[float64]uint64{}
		for _, b := range h.GetBucket() {
			buckets[b.GetUpperBound()] = b.GetCumulativeCount()
		}
		to <- prometheus.MustNewConstHistogram(desc, h.GetSampleCount(), h.GetSampleSum(), buckets)
	}
}
