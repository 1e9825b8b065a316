package cluster

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/cli/clusterfiles"
	"github.com/tidemark-io/tidemark/internal/meta/etcd"
	"github.com/tidemark-io/tidemark/internal/service/cluster/quorum"
	"github.com/tidemark-io/tidemark/interop/server"
)

// voter is the member of the embedded etcd in one of the nodes 1 to 3.
type voter struct {
	quorum.Voter
	credentials etcd.Credentials
	proxies     []*Proxy // before its two ports, if the cluster is proxied
}

// behindProxy is the host on which a member listens while a proxy has its advertised ports.
const behindProxy = "127.0.0.2"

// prepareVoters gives each voter its ports and a certificate of its own.
func (c *Cluster) prepareVoters(o Options) error {
	var nodes []string
	for id := int32(1); id <= o.Size; id++ {
		address := fmt.Sprint("127.0.0.1:", 10*id) // the port is not used
		if o.Network != nil {
			address = host(id)
		}
		nodes = append(nodes, address)
	}
	files, err := clusterfiles.Init(clusterfiles.Options{
		Dir: filepath.Join(o.Dir, "certificates"), Nodes: nodes,
		Certificates: clusterfiles.Certificates{Now: time.Now(), Lifetime: 365 * 24 * time.Hour},
	})
	if err != nil {
		return err
	}
	for _, n := range files.Nodes {
		dir := filepath.Dir(n.Settings)
		cert := filepath.Join(dir, "etcd.pem")
		credentials := etcd.Credentials{CACert: filepath.Join(dir, "etcd-ca.pem"), Cert: cert, Key: cert}
		c.credentials = append(c.credentials, credentials)
		if n.ID > 3 {
			continue
		}
		addr, err := server.FreeAddrs(2)
		if err != nil {
			return err
		}
		if o.Network != nil {
			addr = fmt.Sprint(host(n.ID), ":", etcdPort)
		}
		c.voters = append(c.voters, &voter{Voter: quorum.Voter{Node: n.ID, Address: addr}, credentials: credentials})
	}
	if !o.Proxied {
		return nil
	}
	return c.proxyVoters()
}

// voterFlags returns the flags with which a node uses the embedded etcd, and votes if it is one of the first three.
func (c *Cluster) voterFlags(id int32) []string {
	var all []string
	for _, v := range c.voters {
		all = append(all, fmt.Sprint(v.Node, "=", v.Address))
	}
	own := c.credentials[id-1]
	flags := []string{
		"--etcd-voters", strings.Join(all, ","),
		"--meta-cacert", own.CACert, "--meta-cert", own.Cert, "--meta-key", own.Key,
	}
	if len(c.voters[0].proxies) > 0 {
		flags = append(flags, "--listen-host", behindProxy)
	}
	return flags
}

// proxyVoters puts proxies before the ports of all voters. They end TLS, because only its certificate tells which node is calling.
func (c *Cluster) proxyVoters() error {
	var configs []*tls.Config
	var certificates []tls.Certificate
	for _, v := range c.voters {
		config, err := etcd.ParseURL("etcds://"+v.Address+"/unused", v.credentials)
		if err != nil {
			return err
		}
		certificate, err := tls.LoadX509KeyPair(v.credentials.Cert, v.credentials.Key)
		if err != nil {
			return err
		}
		configs = append(configs, config.TLS)
		certificates = append(certificates, certificate)
	}
	for i, v := range c.voters {
		for addr, protocols := range map[string][]string{v.Address: {"h2"}, v.PeerAddress(): nil} {
			listener, err := tls.Listen("tcp", addr, &tls.Config{
				Certificates: certificates[i : i+1], ClientAuth: tls.RequireAnyClientCert, NextProtos: protocols,
			})
			if err != nil {
				return err
			}
			p := proxyOn(listener)
			v.proxies = append(v.proxies, p)
			c.closers = append(c.closers, p.close)
			upstream := configs[i].Clone()
			upstream.NextProtos = protocols
			upstream.ServerName = "127.0.0.1"
			target := strings.Replace(addr, "127.0.0.1", behindProxy, 1)
			go p.accept(func(client net.Conn) { v.forward(p, client.(*tls.Conn), certificates, target, upstream) })
		}
	}
	return nil
}

// forward passes on a connection under the name of its caller.
func (v *voter) forward(p *Proxy, client *tls.Conn, certificates []tls.Certificate, target string, config *tls.Config) {
	if client.Handshake() != nil {
		return
	}
	shown := client.ConnectionState().PeerCertificates[0].Raw
	caller := int32(1 + slices.IndexFunc(certificates, func(c tls.Certificate) bool { return bytes.Equal(c.Certificate[0], shown) }))
	name := []byte("itself")
	if caller != v.Node {
		name = fmt.Append(nil, "node ", caller)
	}
	upstream, err := tls.Dial("tcp", target, config)
	if err != nil {
		return
	}
	go p.copy(upstream, client, name)
	p.copy(client, upstream, name)
}

func (v *voter) cut(caller string) {
	for _, p := range v.proxies {
		p.Cut(caller)
	}
}

// PartitionVoters stalls all traffic of the embedded etcd between a node and the others, until [Cluster.HealVoters]. Every node still
// reaches its own member. The cluster must be proxied.
func (c *Cluster) PartitionVoters(n *Node, others ...*Node) {
	for _, other := range others {
		c.voters[other.ID-1].cut(fmt.Sprint("node ", n.ID))
	}
	if len(others) == 1 {
		c.voters[n.ID-1].cut(fmt.Sprint("node ", others[0].ID))
	} else {
		c.voters[n.ID-1].cut("node ")
	}
}

// HealVoters ends a partition.
func (c *Cluster) HealVoters() {
	for _, v := range c.voters {
		for _, p := range v.proxies {
			p.Heal()
		}
	}
}
