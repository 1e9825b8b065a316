package config

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/cmdline"
)

// EtcdVoter is a node that runs a member of the embedded etcd.
type EtcdVoter struct {
	NodeID int32
	// Address is the HOST:PORT at which nodes reach the member. Members reach each other at the next port.
	Address string
}

func (v EtcdVoter) String() string { return fmt.Sprintf("%d=%s", v.NodeID, v.Address) }

const (
	etcdVotersKey = "etcd-voters"
	maxEtcdVoters = 5
)

// DefaultEtcdElectionTimeout is the default of etcd-election-timeout.
const DefaultEtcdElectionTimeout = time.Second

func etcdKeys() []key {
	return []key{
		newKey(etcdVotersKey, List, "The nodes that run the embedded etcd, each as ID=HOST:PORT, the same on every node of a cluster; "+
			"replaces meta-url. A voter also listens on the next port.", setEtcdVoters, showEtcdVoters, ""),
		textKey("etcd-dir", Dir, func(s *Server) *string { return &s.EtcdDir }, "",
			"Where a voter keeps the data of the embedded etcd; by default tidemark-etcd in data-dir."),
		durationKey("etcd-election-timeout", func(s *Server) *time.Duration { return &s.EtcdElectionTimeout }, DefaultEtcdElectionTimeout,
			100*time.Millisecond, "How long the voters wait for a silent leader of the embedded etcd before they elect another; the same on every voter."),
	}
}

func setEtcdVoters(s *Server, text string) error {
	s.EtcdVoters = nil
	if text == "" {
		return nil
	}
	var voters []EtcdVoter
	items, err := cmdline.Words.Split(text)
	if err != nil {
		return err
	}
	for _, item := range items {
		voter, err := parseEtcdVoter(item)
		if err != nil {
			return err
		}
		for _, other := range voters {
			if other.NodeID == voter.NodeID || other.Address == voter.Address {
				return fmt.Errorf("%s and %s have the same id or address", other, voter)
			}
		}
		voters = append(voters, voter)
	}
	if len(voters)%2 == 0 || len(voters) > maxEtcdVoters {
		return fmt.Errorf("expected 1, 3 or 5 voters, not %d", len(voters))
	}
	slices.SortFunc(voters, func(a, b EtcdVoter) int { return cmp.Compare(a.NodeID, b.NodeID) })
	s.EtcdVoters = voters
	return nil
}

func parseEtcdVoter(text string) (EtcdVoter, error) {
	idText, address, _ := strings.Cut(text, "=")
	id, idErr := strconv.ParseUint(idText, 10, 31)
	host, portText, addressErr := net.SplitHostPort(address)
	if idErr != nil || addressErr != nil || host == "" || strings.ContainsAny(host, "/@?# ") {
		return EtcdVoter{}, errors.New("expected ID=HOST:PORT for each voter, such as 1=node1:2379")
	}
	port, err := strconv.ParseUint(portText, 10, 16)
	if err != nil || port == 0 || port == math.MaxUint16 {
		return EtcdVoter{}, fmt.Errorf("port %q is not a number from 1 to 65534", portText)
	}
	return EtcdVoter{NodeID: int32(id), Address: net.JoinHostPort(host, strconv.FormatUint(port, 10))}, nil
}

func showEtcdVoters(s *Server) string {
	items := make([]string, len(s.EtcdVoters))
	for i, voter := range s.EtcdVoters {
		items[i] = voter.String()
	}
	return strings.Join(items, ",")
}

// deriveMetaURL points meta-url at the voters, so that every command finds the metadata as it does in an outside etcd. No other
// application uses the embedded one, so the nodes compact its history.
func (l *Loaded) deriveMetaURL() error {
	if len(l.Server.EtcdVoters) == 0 {
		return nil
	}
	value := &l.Values[slices.IndexFunc(l.Values, func(v Value) bool { return v.Key == "meta-url" })]
	if l.Server.MetaStore.URL != "" {
		return &ValueError{Key: value.Key, Value: value.Value, Source: value.Source, Reason: "expected either this or " + etcdVotersKey}
	}
	var addresses []string
	for _, voter := range l.Server.EtcdVoters {
		addresses = append(addresses, voter.Address)
	}
	l.Server.MetaStore.URL = "etcds://" + strings.Join(addresses, ",") + "/tidemark?compact=true"
	value.Value = l.Server.MetaStore.URL
	return nil
}
