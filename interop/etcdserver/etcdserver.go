// Package etcdserver runs a real single-member etcd inside a test's process.
package etcdserver

import (
	"net/url"

	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"

	"github.com/tidemark-io/tidemark/interop/server"
)

// Server is a running etcd. The caller closes it.
type Server struct{ *embed.Etcd }

// Addr is the HOST:PORT for clients.
func (s Server) Addr() string { return s.Config().ListenClientUrls[0].Host }

// Start starts etcd on free loopback ports and returns once it serves. Its data in dir is not synced.
func Start(dir string) (Server, error) {
	config := embed.NewConfig()
	config.Name, config.Dir = "m0", dir
	config.TickMs, config.ElectionMs = 10, 100
	config.ZapLoggerBuilder = embed.NewZapLoggerBuilder(zap.NewNop())
	config.UnsafeNoFsync = true
	for _, urls := range []*[]url.URL{&config.ListenClientUrls, &config.ListenPeerUrls} {
		addr, err := server.FreeAddr()
		if err != nil {
			return Server{}, err
		}
		*urls = []url.URL{{Scheme: "http", Host: addr}}
	}
	config.AdvertiseClientUrls, config.AdvertisePeerUrls = config.ListenClientUrls, config.ListenPeerUrls
	config.InitialCluster = config.Name + "=" + config.ListenPeerUrls[0].String()
	e, err := embed.StartEtcd(config)
	if err != nil {
		return Server{}, err
	}
	<-e.Server.ReadyNotify()
	return Server{e}, nil
}
