package main

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"io"
	"log"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/tidemark-io/tidemark/interop/server"
)

// The floor is three processes that only receive, forward, write and sync. Each writes a client's frame to its one file, sends it to
// the other two, and answers when all three have synced it. It knows no partitions, and looks at no record.
//
// A frame is its length in four bytes, and that many bytes. A connection begins with one byte that says how frames are answered.
const (
	fromPeer   = 'p' // with an empty frame
	fromWriter = 'w' // likewise, but forwarded first
	fromReader = 'r' // forwarded, and answered with the frame itself, as a consumer would get it

	floorBulkFrame = 1 << 20
	floorInFlight  = 5        // frames of a connection, as of an idempotent producer
	floorZeros     = 32 << 20 // with which the file begins, so that the syncs of small frames write no metadata
	floorKeyBytes  = 16       // for a record's key and framing
)

var floorAddrs = flag.String("floor-node", "", "be a node of the floor: its address and those of its peers; the argument is its file")

type floorNode struct {
	peers []string
	file  *os.File
}

// serveFloor runs until the process is killed.
func serveFloor(addrs []string, name string) error {
	if err := os.WriteFile(name, make([]byte, floorZeros), 0o600); err != nil {
		return err
	}
	file, err := os.OpenFile(name, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	listener, err := net.Listen("tcp", addrs[0])
	if err != nil {
		return err
	}
	n := floorNode{peers: addrs[1:], file: file}
	for {
		conn, err := listener.Accept()
		if err != nil {
			return err
		}
		go func() { log.Print(errors.Join(n.serve(conn), conn.Close())) }()
	}
}

func (n floorNode) serve(conn net.Conn) error {
	in := bufio.NewReader(conn)
	kind, err := in.ReadByte()
	if err != nil {
		return err
	}
	var peers []net.Conn
	for i := 0; i < len(n.peers) && kind != fromPeer; i++ {
		peer, err := dialFloor(n.peers[i], fromPeer)
		if err != nil {
			return err
		}
		defer func() { _ = peer.Close() }()
		peers = append(peers, peer)
	}
	var frame []byte
	for empty := make([]byte, 4); err == nil; {
		if frame, err = readFrame(in, frame); err != nil {
			return err
		}
		if err := n.replicate(frame, peers); err != nil {
			return err
		}
		if kind == fromReader {
			_, err = conn.Write(frame)
		} else {
			_, err = conn.Write(empty)
		}
	}
	return err
}

// replicate returns when this node and the peers have synced a frame.
func (n floorNode) replicate(frame []byte, peers []net.Conn) error {
	for _, peer := range peers {
		if _, err := peer.Write(frame); err != nil {
			return err
		}
	}
	if _, err := n.file.Write(frame); err != nil {
		return err
	}
	if err := syscall.Fdatasync(int(n.file.Fd())); err != nil {
		return err
	}
	var answer [4]byte
	for _, peer := range peers {
		if _, err := io.ReadFull(peer, answer[:]); err != nil {
			return err
		}
	}
	return nil
}

// readFrame reads a frame, with its length, into the memory of buf.
func readFrame(in *bufio.Reader, buf []byte) ([]byte, error) {
	head, err := in.Peek(4)
	if err != nil {
		return nil, err
	}
	size := 4 + int(binary.BigEndian.Uint32(head))
	buf = slices.Grow(buf[:0], size)[:size]
	_, err = io.ReadFull(in, buf)
	return buf, err
}

// dialFloor waits for a node that has just been started.
func dialFloor(addr string, kind byte) (conn net.Conn, err error) {
	for range 100 {
		if conn, err = net.Dial("tcp", addr); err == nil {
			_, err = conn.Write([]byte{kind})
			return conn, err
		}
		time.Sleep(100 * time.Millisecond)
	}
	return nil, err
}

func startFloor(dir string) (target, error) {
	var processes brokers
	t := target{close: processes.close, replaceTopic: func(context.Context, int) error { return nil }}
	program, err := os.Executable()
	addrs := make([]string, 3)
	for i := 0; i < len(addrs) && err == nil; i++ {
		addrs[i], err = server.FreeAddr()
	}
	if err != nil {
		return t, err
	}
	for i := range addrs {
		n := server.NewCommand(program, "-floor-node", strings.Join(slices.Concat(addrs[i:], addrs[:i]), ","), filepath.Join(dir, strconv.Itoa(i)))
		if err := n.Launch(); err != nil {
			return t, err
		}
		processes.nodes = append(processes.nodes, n)
		t.pids = append(t.pids, n.PID())
	}
	t.drive = func(ctx context.Context, l load, m *meter) error {
		var all sync.WaitGroup
		errs := make([]error, len(addrs))
		for i, addr := range addrs {
			all.Go(func() { errs[i] = driveFloor(ctx, addr, load{valueBytes: l.valueBytes, rate: l.rate / len(addrs)}, m) })
		}
		m.start()
		all.Wait()
		return errors.Join(errs...)
	}
	return t, nil
}

// driveFloor sends a load to one node until ctx ends. A paced one has a frame for each linger time.
func driveFloor(ctx context.Context, addr string, l load, m *meter) error {
	kind, recordSize := byte(fromWriter), l.valueBytes+floorKeyBytes
	if l.rate > 0 {
		kind = fromReader
	}
	conn, err := dialFloor(addr, kind)
	if err != nil {
		return err
	}
	sending, stop := context.WithCancel(ctx)
	var sender sync.WaitGroup
	defer sender.Wait()
	defer stop()
	context.AfterFunc(sending, func() { _ = conn.Close() })
	inFlight := make(chan int, floorInFlight-1) // the records of each frame
	send := func(frame []byte) {
		binary.BigEndian.PutUint32(frame, uint32(len(frame)-4))
		select {
		case inFlight <- (len(frame) - 4) / recordSize:
			_, _ = conn.Write(frame) // the reader gets the error too
		case <-sending.Done():
		}
	}
	sender.Go(func() {
		defer close(inFlight)
		for frame := make([]byte, 4+floorBulkFrame/recordSize*recordSize); l.rate == 0 && sending.Err() == nil; {
			send(frame)
		}
		frame, record, sent := make([]byte, 4), make([]byte, recordSize), time.Now()
		pace(sending, l.rate, func(due time.Time) {
			binary.BigEndian.PutUint64(record, uint64(due.UnixNano()))
			frame = append(frame, record...)
			if due.Sub(sent) >= linger && len(inFlight) < cap(inFlight) {
				send(frame)
				frame, sent = frame[:4], due
			}
		})
	})
	in := bufio.NewReader(conn)
	var answer []byte
	for records := range inFlight {
		if answer, err = readFrame(in, answer); err != nil && ctx.Err() == nil {
			return err
		} else if err != nil {
			return nil
		}
		if l.rate == 0 {
			m.records.Add(int64(records))
		}
		for record := range slices.Chunk(answer[4:], recordSize) {
			m.read(time.Unix(0, int64(binary.BigEndian.Uint64(record))))
		}
	}
	return nil
}
