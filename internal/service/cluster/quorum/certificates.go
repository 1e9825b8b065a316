package quorum

import (
	"context"
	"crypto/tls"
	"fmt"
	"math/big"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
)

const (
	// certificatePrefix is followed by NODE/SERIAL, for each certificate that a node has used.
	certificatePrefix = "/tidemark-voters/certificates/"
	// RevokedPrefix is followed by the [Serial] of each certificate that the voters refuse.
	RevokedPrefix = "/tidemark-voters/revoked/"
)

// Serial formats the serial number of a certificate.
func Serial(number *big.Int) string { return number.Text(16) }

// OwnSerial returns the [Serial] of the certificate that the client would show now.
func (c *Client) OwnSerial() (string, error) {
	pair, err := c.TLS.GetClientCertificate(&tls.CertificateRequestInfo{})
	if err != nil {
		return "", err
	}
	return Serial(pair.Leaf.SerialNumber), nil
}

// Register records that a node uses a certificate.
func (c *Client) Register(ctx context.Context, node int32, serial string) error {
	membership, err := c.Membership(ctx)
	if err != nil {
		return err
	}
	return c.call(ctx, membership.source, changeTimeout, func(ctx context.Context, conn *grpc.ClientConn) error {
		_, err := pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{Key: fmt.Append(nil, certificatePrefix, node, "/", serial)})
		return err
	})
}

// revoke revokes the certificates that only the given node has used. Nodes may share one, as they do under the Helm chart.
func (m *Membership) revoke(ctx context.Context, node int32) error {
	own, err := m.client.OwnSerial()
	if err != nil {
		return err
	}
	return m.client.call(ctx, m.source, changeTimeout, func(ctx context.Context, conn *grpc.ClientConn) error {
		kv := pb.NewKVClient(conn)
		registered, err := kv.Range(ctx, PrefixRange(certificatePrefix))
		if err != nil {
			return err
		}
		var serials []string
		shared := map[string]bool{own: true}
		for _, pair := range registered.Kvs {
			user, serial, _ := strings.Cut(strings.TrimPrefix(string(pair.Key), certificatePrefix), "/")
			if user == fmt.Sprint(node) {
				serials = append(serials, serial)
			} else {
				shared[serial] = true
			}
		}
		for _, serial := range serials {
			if shared[serial] {
				continue
			}
			if _, err := kv.Put(ctx, &pb.PutRequest{Key: []byte(RevokedPrefix + serial)}); err != nil {
				return err
			}
		}
		return nil
	})
}

// PrefixRange returns the request for the keys with a prefix, which ends in a slash.
func PrefixRange(prefix string) *pb.RangeRequest {
	return &pb.RangeRequest{Key: []byte(prefix), RangeEnd: []byte(strings.TrimSuffix(prefix, "/") + string(rune('/'+1)))}
}

// ReadAnyCopy returns the keys with a prefix as the first voter to answer has them. It needs no quorum.
func (c *Client) ReadAnyCopy(ctx context.Context, prefix string) ([]*mvccpb.KeyValue, error) {
	request := PrefixRange(prefix)
	request.Serializable = true
	response, err := firstAnswer(ctx, c, readTimeout, func(ctx context.Context, _ Voter, conn *grpc.ClientConn) (*pb.RangeResponse, error) {
		return pb.NewKVClient(conn).Range(ctx, request)
	})
	return response.GetKvs(), err
}
