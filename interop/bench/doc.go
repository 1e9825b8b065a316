// Command bench drives Kafka-format servers side by side with one client and prints what it measured.
// bench/all.sh runs it as it should be run. It needs a limit of some thousand open files.
//
// A measurement is one phase of one workload on one server: producing for a while, or consuming what was just produced.
// Phases of all servers alternate, round after round, and the order turns around each round, so that what else the
// machine does falls on all of them. A server's cost is the processor time that its process used, divided by
// the records; that hardly depends on the client, which needs the same cores.
//
// Before the first round Apache Kafka is put under load until its compiler has done its work (100 s), and tidemark for a
// tenth of that. Between phases the page cache is written out, so that one server's dirty pages are not another's bill.
//
// With -fill the page cache is filled before each producing phase (pagecache.go): a machine with much free memory is not what a
// broker runs on, and on a virtual one the host's work for a fresh page can be most of what is measured.
//
// The server called null measures the client alone: a sink in this program takes everything, stores nothing and acknowledges.
// The one called floor is that sink in a process of its own that writes each batch to a file and does nothing else (floor.go): what
// a server needs above it is its own.
//
// Then follow, each in a file of its own: open-loop latency beside the bare disk (endtoend.go),
// the speed of compaction (cleaner.go), reading what is not in the page
// cache beside a program that only sends the files (cold.go), and the life of a server with 5,000 partitions (starts.go).
//
// `bench loads` measures rate, CPU, latency and memory under the loads of clients with their default settings.
//
// `bench sustained` measures the latency of live traffic for ten minutes, while the server does each kind of background work in turn.
//
// `bench flusher` measures how long an acknowledgement takes by the number of partitions that are written to at once.
//
// `bench groups` measures something else: what one server at rest holds and how often it wakes with thousands of partitions
// and hundreds of groups, without and with members.
//
// `bench profile` prints where the CPU time goes. It needs perf(1) and the right to use it.
//
// `bench python` runs a benchmark whose client is a script of peers/.
package main
