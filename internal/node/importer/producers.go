package importer

import (
	"fmt"
	"slices"

	"github.com/tidemark-io/tidemark/internal/engine/group/txn"
	"github.com/tidemark-io/tidemark/kafkalog"
)

// Kafka counts its producer ids from 0, and a server takes its own from the clock, so the two never meet. They do if the target has
// counted ids too: under an earlier release, or by taking over those of another Kafka cluster.

// sharedProducerIDs returns the id below which a producer of Kafka may also be one of the target.
func (im *Import) sharedProducerIDs() int64 {
	if im.store == nil || im.store.View().CountedProducerIDs() <= 1 {
		return 0
	}
	if shared, found := im.store.SharedProducerIDs(im.source.meta.ClusterID); found { // that import has added Kafka's ids to the count
		return shared
	}
	for _, t := range im.source.image.topics {
		if _, isImported := im.store.View().TopicByID([16]byte(t.id)); isImported {
			return 0 // by an earlier release, so the ids are taken for this Kafka's own
		}
	}
	return int64(im.store.View().CountedProducerIDs())
}

// checkProducers refuses a log with a producer that may be mistaken for one of the target, whose batches it would drop as repeated.
func checkProducers(topic string, l *kafkalog.Log, shared int64) error {
	const advice = "import it into a new data directory, or mirror it"
	if topic == txn.Topic && shared > 0 && l.Size() > 0 {
		return fmt.Errorf("its producer ids may be in use in the target too: %s", advice)
	}
	for _, p := range l.ActiveProducers() {
		if p.ProducerID < shared {
			return fmt.Errorf("its producer id %d may be in use in the target too: %s", p.ProducerID, advice)
		}
	}
	return nil
}

func hasOpenTransaction(l *kafkalog.Log) bool {
	return slices.ContainsFunc(l.ActiveProducers(), func(p kafkalog.ActiveProducer) bool { return p.TxnStartOffset >= 0 })
}

// refuseUndecided refuses topics with open transactions unless Kafka's coordinator comes with them. Nothing else could end those, and
// consumers of committed records would never get past them.
func (p *Plan) refuseUndecided(open map[*Topic]bool) {
	for _, t := range p.Taken() {
		if t.Name == txn.Topic {
			return
		}
	}
	for t := range open {
		t.refuse("it has an open transaction, and %s is not taken: let Kafka end the transaction, or import both into a new data directory",
			txn.Topic)
	}
}
