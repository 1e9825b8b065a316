package tableclient

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
)

const (
	// connectWait is how long a call waits for a connection before it tries another node.
	connectWait = time.Second
	// silenceInterval is how long calls may get nothing from a node before others are asked about it. An idle tail sends more often.
	silenceInterval = 600 * time.Millisecond
	// So many nodes are asked at once, for so long.
	maxAsked, askTimeout = 3, time.Second
)

// anyNode tries the known nodes until one is available, and returns its address. A node that hangs accepts connections but does not
// complete them, so one that is slow to connect is used only if no other can be reached.
func (c *Client) anyNode(ctx context.Context, call func(*flightrpc.Conn) error) (address string, err error) {
	nodes := c.knownNodes()
	isFinal := func(conn *flightrpc.Conn) bool {
		address, err = conn.Address(), call(conn)
		if status.Code(err) == codes.Unavailable {
			return false
		}
		c.prefer(address)
		return true
	}
	var slow []*flightrpc.Conn
	reached := false
	for _, node := range nodes {
		conn, err := c.conn(node)
		if err != nil {
			return node, plain(err)
		}
		state := connectivity.Ready
		if len(nodes) > 1 {
			state = conn.Connect(ctx, connectWait)
		}
		if state == connectivity.Connecting {
			slow = append(slow, conn)
			continue
		}
		reached = reached || state == connectivity.Ready
		if isFinal(conn) {
			reached = true
			break
		}
	}
	if !reached {
		for _, conn := range slow {
			if isFinal(conn) {
				break
			}
		}
	}
	return address, plain(err)
}

func (c *Client) knownNodes() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.nodes)
}

// prefer makes a known node the first to be tried.
func (c *Client) prefer(address string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	at := slices.Index(c.nodes, address)
	c.nodes = slices.Insert(slices.Delete(c.nodes, at, at+1), 0, address)
}

// addNode remembers an address. The caller holds c.mu.
func (c *Client) addNode(address string) {
	if slices.Contains(c.nodes, address) {
		return
	}
	c.nodes = append(c.nodes, address)
	if len(c.nodes) == 2 {
		go c.watchNodes()
	}
}

// watchNodes ends the calls that wait for a node which the cluster has given up, until the client is closed. The cluster's verdict
// is used instead of a timeout, so that a slow call or a slow network is never mistaken for a failure.
func (c *Client) watchNodes() {
	tick := time.NewTicker(silenceInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-c.life.Done():
			return
		}
		silent := c.pool.Silent()
		if len(silent) == 0 {
			continue
		}
		nodes, witness := c.askForNodes()
		for _, conn := range silent {
			if c.pool.CloseDown(conn, nodes) {
				c.prefer(witness)
			}
		}
	}
}

// askForNodes returns the first answer of some known nodes, and who gave it. Without one the lists are empty.
func (c *Client) askForNodes() (nodes flightrpc.Nodes, witness string) {
	ctx, cancel := context.WithTimeout(c.life, askTimeout)
	defer cancel()
	known := c.knownNodes()
	rand.Shuffle(len(known), func(i, j int) { known[i], known[j] = known[j], known[i] })
	var first sync.Once
	var asking sync.WaitGroup
	for _, address := range known[:min(len(known), maxAsked)] {
		asking.Go(func() {
			var answer flightrpc.Nodes
			conn, err := c.conn(address)
			if err != nil || conn.Action(ctx, flightrpc.ActionListNodes, struct{}{}, &answer) != nil {
				return
			}
			first.Do(func() { nodes, witness = answer, address })
			cancel()
		})
	}
	asking.Wait()
	return nodes, witness
}
