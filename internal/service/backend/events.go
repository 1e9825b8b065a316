package backend

import (
	"net"
	"time"
)

// Events receive what happens in a [Server]. Unset functions are not called. They run on the goroutines that serve
// connections: a function must return quickly, must not block on anything a client or a disk can hold up, and must not
// call the server. Nothing in the server depends on whether a function is set.
type Events struct {
	// ConnectionOpened is called before the first byte is read.
	ConnectionOpened func(Connection)

	// ConnectionClosed is called once for each ConnectionOpened, after the socket was closed.
	ConnectionClosed func(ConnectionClosed)

	// ConnectionRefused is called for a connection that is closed because of a limit: at once, or on a secured listener
	// when it logs in. Only in the latter case was there a ConnectionOpened.
	ConnectionRefused func(ConnectionRefused)

	// AcceptFailed is called when a listener failed to accept, before the next try.
	AcceptFailed func(listener net.Addr, err error)

	// RequestDone is called when the answer to a request was written, or when it is certain that there is none.
	RequestDone func(RequestDone)

	// RequestRefused is called for a request that Kafka answers by closing the connection: an unknown API or version,
	// bytes that do not parse, a frame that is too large. ConnectionClosed follows.
	RequestRefused func(RequestRefused)

	// Panicked is called when serving a request panicked. The connection is closed; ConnectionClosed follows.
	Panicked func(Panicked)

	// AdminAction is called for an authorized request that deletes something, or changes settings, offsets or placement.
	AdminAction func(AdminAction)

	// ProducerBlocked is called for a request to an object topic after which its producer can send no more until it has an answer.
	ProducerBlocked func(ProducerBlocked)

	// Traffic is called for the records of each topic in a Produce request, and in the answer to a fetch.
	Traffic func(Traffic)

	// ConsumerBlocked is called for a commit of offsets to the object store for whose answer its consumer waits.
	ConsumerBlocked func(ConsumerBlocked)
}

// Connection identifies a connection in events.
type Connection struct {
	ID uint64 // unique in this process, from 1
	Via
	Remote net.Addr
}

// ConnectionClosed describes how a connection ended.
type ConnectionClosed struct {
	Connection
	Reason   CloseReason
	Err      error // the cause, where there is one
	ClientID string
	Requests int64 // requests read
	Lasted   time.Duration
}

// CloseReason says in a few words why a connection was closed.
type CloseReason string

// The reasons to close a connection.
const (
	ClosedByClient      CloseReason = "closed by the client"
	ClosedIdle          CloseReason = "idle"
	ClosedSlowRequest   CloseReason = "the client sent a request too slowly"
	ClosedSlowResponse  CloseReason = "the client did not take a response"
	ClosedRefused       CloseReason = "request refused"
	ClosedFailedProduce CloseReason = "a produce without acks failed"
	ClosedPanic         CloseReason = "panic"
	ClosedReadError     CloseReason = "read error"
	ClosedWriteError    CloseReason = "write error"
	ClosedShutdown      CloseReason = "shutdown"

	// ClosedLeaderChanged makes a producer send again, in order, what this node has forwarded to a leader.
	ClosedLeaderChanged CloseReason = "a leader of forwarded batches changed or failed"

	ClosedUnauthenticated CloseReason = "authentication failed"
)

// ConnectionRefused is a connection above a limit.
type ConnectionRefused struct {
	Local, Remote net.Addr
	Limit         string // "max.connections" or "max.connections.per.ip"
	Open          int    // connections that count towards the limit
}

// RequestDone describes a request that was answered.
type RequestDone struct {
	ConnectionID uint64
	API          string // Kafka's name, such as "Produce"
	Key, Version int16
	ClientID     string
	BytesIn      int           // of the frame, without its size
	BytesOut     int64         // of the response frame with its size; 0 when there is none
	Latency      time.Duration // from the last byte of the request to the last byte of the response
	Err          error         // why the response was not written in full, or nil

	// Rack is that of the client, from its last fetch or from "rack=NAME" in its client id. It is empty if unknown.
	Rack string
	// Follower says that the connection's last fetch was from another node of the cluster.
	Follower bool

	// With [Options.Details] only, 0 otherwise: how many topics the request names, and the first error code of its answer. A
	// long answer is not searched to its end.
	Topics    int
	ErrorCode int16
}

// RequestRefused describes a request that is answered by closing the connection.
type RequestRefused struct {
	Connection
	API          string // "" when the key is unknown
	Key, Version int16
	ClientID     string // "" also when the header does not parse
	Bytes        int64  // the frame's declared size
	Err          error  // what is wrong
}

// Panicked describes a panic while a request was served.
type Panicked struct {
	Connection
	API          string
	Key, Version int16
	ClientID     string
	Value        any
	Stack        []byte
}

// AdminAction says who asked for what. The action may still fail.
type AdminAction struct {
	Connection
	User     string // ANONYMOUS without a login
	ClientID string
	Action   string // such as "delete topic"
	Name     string // of the topic, group or node
	Detail   string // for people; may be empty
}

// ProducerBlocked describes the request that filled a producer's window.
type ProducerBlocked struct {
	Remote       net.Addr
	ClientID     string
	Topic        string // that of the largest batch
	LargestBatch int    // bytes, among the request's batches for object topics
	Requests     int    // that are unanswered, including this one
}

// ConsumerBlocked describes a commit whose consumer waits for the answer.
type ConsumerBlocked struct {
	Remote   net.Addr
	ClientID string
	Group    string
}

// WithDefaults returns the events with a function that does nothing in place of each that is unset.
func (e Events) WithDefaults() Events {
	setHook(&e.ConnectionOpened)
	setHook(&e.ConnectionClosed)
	setHook(&e.ConnectionRefused)
	setHook(&e.RequestDone)
	setHook(&e.RequestRefused)
	setHook(&e.Panicked)
	setHook(&e.AdminAction)
	setHook(&e.ProducerBlocked)
	setHook(&e.ConsumerBlocked)
	setHook(&e.Traffic)
	if e.AcceptFailed == nil {
		e.AcceptFailed = func(net.Addr, error) {}
	}
	return e
}

func setHook[T any](hook *func(T)) {
	if *hook == nil {
		*hook = func(T) {}
	}
}
