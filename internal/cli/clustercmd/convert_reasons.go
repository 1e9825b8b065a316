package clustercmd

import (
	"path"
	"strings"
)

// reasonsToLeaveOut say why settings have no counterpart. The first row with a matching pattern applies.
var reasonsToLeaveOut = []struct{ patterns, why string }{
	{"log.dir log.dirs metadata.log.dir", "set data-dir to one new directory; only 'tidemark import' reads Kafka's"},
	{"zookeeper.* controller.* process.roles metadata.*", "a cluster keeps its metadata in etcd, see meta-url; a single node needs nothing"},
	{"*.jaas.config *.callback.handler.class", "users are kept in the metadata, see 'tidemark user'"},
	{"*inter.broker* listener.security.protocol.map", "nodes reach each other over their Kafka listeners, with keys of their own"},
	{"*ssl.keystore.* *ssl.key.password", "set tls-cert and tls-key to PEM files"},
	{"*ssl.truststore.* *ssl.client.auth", "set tls-client-ca to a PEM file to require client certificates"},
	{"*sasl.kerberos.*", "Kerberos is not supported"},
	{"authorizer.class.name", "ACLs are built in, see enforce-acls"},
	{"offsets.topic.replication.factor transaction.state.log.replication.factor transaction.state.log.min.isr share.coordinator.state.topic.*",
		"internal topics follow default.replication.factor"},
	{"*.threads *.threads.* *thread.pool.size num.replica.fetchers queued.max.requests", "there are no thread pools to size"},
	{"socket.*.buffer.bytes replica.socket.*", "the operating system sizes socket buffers"},
	{"replica.fetch.*", "replication sizes its own fetches"},
	{"remote.* rsm.* rlmm.*", "tiered storage is built in: set store, and remote.storage.enable on a topic"},
	{"*metric*.reporters metrics.*", "Prometheus metrics are served at /metrics on http-listen"},
	{"controlled.shutdown.*", "a node always hands over its partitions when it is stopped"},
	{"log.message.format.version", "records are always in format 2"},
}

func whyNot(name string) string {
	for _, r := range reasonsToLeaveOut {
		for pattern := range strings.FieldsSeq(r.patterns) {
			matches, _ := path.Match(pattern, name) // the patterns are valid
			if matches {
				return r.why
			}
		}
	}
	return "no counterpart"
}
