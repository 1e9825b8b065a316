package cluster

import (
	"bytes"
	"io"
	"net"
	"sync"
)

// Proxy forwards TCP connections, and can stall them silently as a network partition does.
type Proxy struct {
	listener net.Listener
	changed  *sync.Cond
	cut      []byte           // nil: nothing is cut
	carried  map[string]int64 // bytes in both directions, by the first bytes of their connections
}

func newProxy() (*Proxy, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	return proxyOn(l), err
}

func proxyOn(l net.Listener) *Proxy {
	return &Proxy{listener: l, changed: sync.NewCond(new(sync.Mutex)), carried: map[string]int64{}}
}

func (p *Proxy) addr() string { return p.listener.Addr().String() }

// Cut stalls the connections whose first bytes contain text, such as a Kafka client id. An empty text matches all.
func (p *Proxy) Cut(text string) { p.set(append([]byte{}, text...)) }

// Heal lets stalled connections continue, with the data that was held.
func (p *Proxy) Heal() { p.set(nil) }

// Bytes returns what the connections whose first bytes match have carried, in both directions.
func (p *Proxy) Bytes(match func(first string) bool) (sum int64) {
	p.changed.L.Lock()
	defer p.changed.L.Unlock()
	for first, n := range p.carried {
		if match(first) {
			sum += n
		}
	}
	return sum
}

func (p *Proxy) set(cut []byte) {
	p.changed.L.Lock()
	defer p.changed.L.Unlock()
	p.cut = cut
	p.changed.Broadcast()
}

func (p *Proxy) close() {
	p.Heal()
	_ = p.listener.Close()
}

func (p *Proxy) serve(target string) {
	p.accept(func(client net.Conn) {
		first := make([]byte, 64)
		n, _ := client.Read(first)
		if upstream, err := net.Dial("tcp", target); err == nil {
			go p.copy(upstream, io.MultiReader(bytes.NewReader(first[:n]), client), first)
			p.copy(client, upstream, first)
		}
	})
}

// accept handles each connection in a goroutine, until the proxy is closed.
func (p *Proxy) accept(handle func(net.Conn)) {
	for {
		client, err := p.listener.Accept()
		if err != nil {
			return
		}
		go func() {
			defer func() { _ = client.Close() }()
			handle(client)
		}()
	}
}

func (p *Proxy) copy(to net.Conn, from io.Reader, first []byte) {
	defer func() { _ = to.Close() }()
	for buf := make([]byte, 64<<10); ; {
		n, readErr := from.Read(buf)
		p.changed.L.Lock()
		for p.cut != nil && bytes.Contains(first, p.cut) {
			p.changed.Wait()
		}
		p.carried[string(first)] += int64(n)
		p.changed.L.Unlock()
		if _, err := to.Write(buf[:n]); err != nil || readErr != nil {
			return
		}
	}
}
