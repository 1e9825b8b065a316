package ledger

import (
	"bufio"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
)

// TxnPeer returns the command of a transactional producer with the given transactional id, which is also its group.
//
// The program reads one command from each line of its input, and answers each with a line: "ok", or an error. Bytes are in hex, and
// "-" is null. After an error it gets "init" again, unless it has ended.
//
//	init                                        replaces the producer with a new one, and initialises that
//	begin
//	send TOPIC PARTITION KEY VALUE HEADER BYTES  need not wait for the acknowledgement
//	offset TOPIC OFFSET                         flushes, and commits an offset of partition 0 in the transaction
//	commit
//	abort
type TxnPeer func(transactionalID string) *exec.Cmd

// peerProcess is a running [TxnPeer].
type peerProcess struct {
	in  io.Writer
	out *bufio.Reader
}

var errPeerEnded = errors.New("ledger: the peer has ended")

// do sends commands one by one, up to the first that fails.
func (p peerProcess) do(commands ...string) error {
	for _, command := range commands {
		_, _ = fmt.Fprintln(p.in, command) // if the process has ended, the read fails too
		answer, err := p.out.ReadString('\n')
		if err != nil {
			return errPeerEnded
		}
		if answer != "ok\n" {
			return fmt.Errorf("ledger: %.30s: %s", command, strings.TrimSpace(answer))
		}
	}
	return nil
}

// writeWithPeer is one process of a writer. It ends with ctx, or when the process does.
func (t *Transactions) writeWithPeer(ctx context.Context, next *ID) error {
	command := t.options.Peers[next.Writer-t.options.Writers](t.name(next.Writer))
	in, inErr := command.StdinPipe()
	out, outErr := command.StdoutPipe()
	if err := errors.Join(inErr, outErr); err != nil {
		return err
	}
	if err := command.Start(); err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { _ = command.Process.Kill() })()
	peer := peerProcess{in: in, out: bufio.NewReader(out)}
	for {
		err := peer.do("init")
		for ; err == nil; next.Seq++ {
			err = t.transactWithPeer(peer, *next)
		}
		if errors.Is(err, errPeerEnded) {
			return errors.Join(err, command.Wait())
		}
		t.mu.Lock()
		t.lastError = err
		t.mu.Unlock()
	}
}

func (t *Transactions) transactWithPeer(peer peerProcess, id ID) error {
	commands := []string{"begin"}
	for _, r := range t.records(id) {
		header := r.Headers[0]
		commands = append(commands, fmt.Sprintf("send %s %d %x %s %s %x", r.Topic, r.Partition, r.Key, hexOrNull(r.Value), header.Key, header.Value))
	}
	commands = append(commands, fmt.Sprintf("offset %s %d", t.options.Topic, id.Seq))
	if err := peer.do(commands...); err != nil {
		return err
	}
	if isAborted(id) {
		return peer.do("abort")
	}
	return t.noteCommit(id, peer.do("commit"))
}

func hexOrNull(b []byte) string {
	if b == nil {
		return "-"
	}
	return hex.EncodeToString(b)
}
