package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/interop/server"
)

// job is a load, and where it goes.
type job struct {
	load
	topic, addr string
	authority   string // the file with the certificate to trust; empty without TLS
}

// runningLoad is clients whose records flow. Its methods are called once, in this order.
type runningLoad interface {
	measure() error
	stop() error // returns at once
	// result waits for the clients' end. It returns how many records were acknowledged between measure and stop, and the latencies
	// of some: from when a record was due until a consumer had it or, without one, until it was acknowledged.
	result() (records int64, latencies []time.Duration, _ error)
}

// loadPeers has the clients in other languages. Each process runs all jobs of its kind, so that Java stays warm.
type loadPeers struct {
	isLongRun bool // Java's optimizing compiler has time to do its work before the first round
	running   map[clientKind]*loadPeer
}

// start returns when every producer and consumer of the job has moved a record. The clients end with ctx at the latest.
func (p *loadPeers) start(ctx context.Context, j job) (runningLoad, error) {
	if j.client == rawClient || j.client == bulkClient {
		return startGoClients(ctx, j)
	}
	if p.running[j.client] == nil {
		if err := p.launch(j.client); err != nil {
			return nil, err
		}
	}
	peer := p.running[j.client]
	peer.release = context.AfterFunc(ctx, func() { _ = peer.process.Process.Kill() })
	_, err := fmt.Fprintf(peer.in, "addr=%s authority=%s topic=%s bytes=%d rate=%d producers=%d groups=%d transaction=%d keyed=%t\n",
		j.addr, j.authority, j.topic, j.valueBytes, j.rate, j.producers, j.groups, j.transaction, j.isKeyed)
	if err != nil {
		return nil, err
	}
	_, err = peer.readLine()
	return peer, err
}

func (p *loadPeers) launch(kind clientKind) error {
	in, err := server.Located()
	if err != nil {
		return err
	}
	peer := &loadPeer{process: in.Python("bench/load_librdkafka.py")}
	if kind == javaClient {
		peer.process = in.JavaProgram("bench/Load.java")
		if p.isLongRun {
			peer.process.Args = slices.DeleteFunc(peer.process.Args, func(arg string) bool { return strings.HasPrefix(arg, "-XX:TieredStopAtLevel") })
		}
	}
	peer.process.Stderr = os.Stderr
	if peer.in, err = peer.process.StdinPipe(); err != nil {
		return err
	}
	out, err := peer.process.StdoutPipe()
	if err != nil {
		return err
	}
	peer.out = bufio.NewReader(out)
	if err := peer.process.Start(); err != nil {
		return err
	}
	if p.running == nil {
		p.running = map[clientKind]*loadPeer{}
	}
	p.running[kind] = peer
	return nil
}

func (p *loadPeers) close() {
	for _, peer := range p.running {
		_ = peer.process.Process.Kill()
		_ = peer.process.Wait()
	}
}

// loadPeer is a process that runs one job after another. For each it:
//
//	reads   the job, as words of the form name=value
//	prints  a line once the records flow
//	reads   a line, and begins to measure
//	reads   a line, and stops
//	prints  the number of records, and then the latencies in microseconds
type loadPeer struct {
	process *exec.Cmd
	in      io.Writer
	out     *bufio.Reader
	release func() bool // keeps the end of the job's context from killing the process
}

func (p *loadPeer) measure() error {
	_, err := io.WriteString(p.in, "measure\n")
	return err
}

func (p *loadPeer) stop() error {
	_, err := io.WriteString(p.in, "stop\n")
	return err
}

func (p *loadPeer) result() (records int64, latencies []time.Duration, _ error) {
	defer p.release()
	line, err := p.readLine()
	if err != nil {
		return 0, nil, err
	}
	for i, word := range strings.Fields(line) {
		n, err := strconv.ParseInt(word, 10, 64)
		switch {
		case err != nil:
			return 0, nil, fmt.Errorf("the client's result: %w", err)
		case i == 0:
			records = n
		default:
			latencies = append(latencies, time.Duration(n)*time.Microsecond)
		}
	}
	return records, latencies, nil
}

func (p *loadPeer) readLine() (string, error) {
	line, err := p.out.ReadString('\n')
	if err != nil {
		return "", fmt.Errorf("the client has failed, or was killed for its delay: %w", err)
	}
	return line, nil
}
