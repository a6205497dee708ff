// A small consul-dataplane on the same client library: it logs in, follows the servers, writes
// Envoy's bootstrap file and relays Envoy's xDS stream. The tests read its log.
//
// With method paths as arguments, it sends each an empty request and prints the status.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"flag"
	"fmt"
	"log"
	"net"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/consul-server-connection-manager/discovery"
	"github.com/hashicorp/consul/proto-public/pbdataplane"
	"github.com/hashicorp/consul/proto-public/pbdns"
	"github.com/hashicorp/go-hclog"
	"golang.org/x/net/dns/dnsmessage"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"
)

var (
	addresses  = flag.String("addresses", "", "a server's address, or exec=COMMAND")
	port       = flag.Int("port", 0, "gRPC port of all servers")
	caFile     = flag.String("ca", "", "CA file, which enables TLS")
	serverName = flag.String("server-name", "", "name in the servers' certificate")
	authMethod = flag.String("auth-method", "", "logs in with BEARER_TOKEN")
	node       = flag.String("node", "", "node of the proxy")
	proxyID    = flag.String("proxy", "", "ID of the proxy; the bootstrap file is ID.json")
	xdsPort    = flag.Int("xds-port", 0, "port of the relay")
	adminPort  = flag.Int("admin-port", 0, "port of Envoy's admin API")
	lookups    = flag.String("lookups", "", "DNS names to resolve, separated by spaces")
)

var bidirectional = &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}

var armOverload sync.Once

const bootstrap = `{
  "node": {"id": %q, "cluster": %q, "metadata": {"node_name": %q, "namespace": %q, "partition": %q}},
  "admin": {
    "address": {"socket_address": {"address": "127.0.0.1", "port_value": %d}},
    "access_log": [%s]
  },
  "layered_runtime": {"layers": [{"name": "base", "static_layer": {"re2.max_program_size.error_level": 1048576}}]},
  "static_resources": {"clusters": [{
    "name": "relay",
    "http2_protocol_options": {},
    "load_assignment": {"cluster_name": "relay", "endpoints": [{"lb_endpoints": [{"endpoint": {
      "address": {"socket_address": {"address": "127.0.0.1", "port_value": %d}}
    }}]}]}
  }]},
  "dynamic_resources": {
    "lds_config": {"ads": {}, "initial_fetch_timeout": "0s"},
    "cds_config": {"ads": {}, "initial_fetch_timeout": "0s"},
    "ads_config": {"api_type": "DELTA_GRPC", "grpc_services": [{"envoy_grpc": {
      "cluster_name": "relay",
      "retry_policy": {"retry_back_off": {"base_interval": "0.2s", "max_interval": "0.5s"}}
    }}]}
  }
}`

func main() {
	flag.Parse()
	if flag.NArg() > 0 {
		probe(flag.Args())
		return
	}
	config := discovery.Config{
		Addresses: *addresses,
		GRPCPort:  *port,
		TLS:       tlsConfig(),
		// The default grows to a minute.
		BackOff: discovery.BackOffConfig{InitialInterval: 100 * time.Millisecond, MaxInterval: 300 * time.Millisecond},
	}
	if *authMethod != "" {
		config.Credentials.Type = discovery.CredentialsTypeLogin
		config.Credentials.Login = discovery.LoginCredential{
			AuthMethod:  *authMethod,
			BearerToken: os.Getenv("BEARER_TOKEN"),
			Meta:        map[string]string{"pod": *proxyID},
		}
	}
	ctx := context.Background()
	watcher := must(discovery.NewWatcher(ctx, config, hclog.Default()))
	go watcher.Run()
	server := must(watcher.State()).GRPCConn

	terminated := make(chan os.Signal, 1)
	signal.Notify(terminated, syscall.SIGTERM)
	writeBootstrap(ctx, server)
	for _, name := range strings.Fields(*lookups) {
		lookUp(ctx, server, name)
	}
	listener := must(net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", *xdsPort)))
	handler := func(_ any, envoy grpc.ServerStream) error { return relay(server, envoy) }
	go grpc.NewServer(grpc.UnknownServiceHandler(handler)).Serve(listener)
	log.Print("relay is ready")
	<-terminated
	// This also logs out.
	watcher.Stop()
}

func writeBootstrap(ctx context.Context, server *grpc.ClientConn) {
	request := &pbdataplane.GetEnvoyBootstrapParamsRequest{
		NodeSpec: &pbdataplane.GetEnvoyBootstrapParamsRequest_NodeName{NodeName: *node},
		ProxyId:  *proxyID,
	}
	p := must(pbdataplane.NewDataplaneServiceClient(server).GetEnvoyBootstrapParams(ctx, request))
	log.Printf("bootstrap: %s in %s/%s/%s, %v, %d loggers", p.Identity, p.Datacenter, p.Partition, p.Namespace,
		p.Config.AsMap(), len(p.AccessLogs))
	text := fmt.Sprintf(bootstrap, *proxyID, p.Identity, p.NodeName, p.Namespace, p.Partition, *adminPort,
		strings.Join(p.AccessLogs, ","), *xdsPort)
	check(os.WriteFile(*proxyID+".json", []byte(text), 0o600))
}

func lookUp(ctx context.Context, server *grpc.ClientConn, name string) {
	question := dnsmessage.Question{Name: dnsmessage.MustNewName(name), Type: dnsmessage.TypeA, Class: dnsmessage.ClassINET}
	message := dnsmessage.Message{Questions: []dnsmessage.Question{question}}
	request := &pbdns.QueryRequest{Msg: must(message.Pack()), Protocol: pbdns.Protocol_PROTOCOL_UDP}
	check(message.Unpack(must(pbdns.NewDNSServiceClient(server).Query(ctx, request)).Msg))
	log.Printf("%s %v, %d answers", name, message.RCode, len(message.Answers))
}

func relay(server *grpc.ClientConn, envoy grpc.ServerStream) error {
	method, _ := grpc.MethodFromServerStream(envoy)
	var first emptypb.Empty
	if err := envoy.RecvMsg(&first); err != nil {
		return err
	}
	armOverload.Do(func() { go overload(server, method, &first) })
	upstream, err := server.NewStream(envoy.Context(), bidirectional, method)
	if err == nil {
		// RecvMsg reports the cause of a failure to send.
		_ = upstream.SendMsg(&first)
		go copyMessages(upstream.SendMsg, envoy.RecvMsg)
		err = copyMessages(envoy.SendMsg, upstream.RecvMsg)
	}
	log.Printf("xDS ended: %v: %s", status.Code(err), status.Convert(err).Message())
	return err
}

// overload waits for SIGUSR1, and then opens more xDS streams than one of several servers keeps.
func overload(server *grpc.ClientConn, method string, request *emptypb.Empty) {
	requested := make(chan os.Signal, 1)
	signal.Notify(requested, syscall.SIGUSR1)
	<-requested
	for range 50 {
		check(must(server.NewStream(context.Background(), bidirectional, method)).SendMsg(request))
	}
}

func copyMessages(send, receive func(any) error) error {
	for {
		// Unknown fields are preserved, so this type carries any message.
		var message emptypb.Empty
		if err := receive(&message); err != nil {
			return err
		}
		if err := send(&message); err != nil {
			return err
		}
	}
}

func probe(methods []string) {
	transport := insecure.NewCredentials()
	if config := tlsConfig(); config != nil {
		transport = credentials.NewTLS(config)
	}
	target := fmt.Sprintf("passthrough:///%s:%d", *addresses, *port)
	server := must(grpc.NewClient(target, grpc.WithTransportCredentials(transport)))
	ctx := metadata.AppendToOutgoingContext(context.Background(), "x-consul-token", os.Getenv("ACL_TOKEN"))
	for _, method := range methods {
		stream, err := server.NewStream(ctx, bidirectional, method)
		if err == nil {
			// RecvMsg reports the cause of a failure to send.
			_ = stream.SendMsg(&emptypb.Empty{})
			_ = stream.CloseSend()
			err = stream.RecvMsg(&emptypb.Empty{})
		}
		fmt.Printf("%v: %s\n", status.Code(err), status.Convert(err).Message())
	}
}

func tlsConfig() *tls.Config {
	if *caFile == "" {
		return nil
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(must(os.ReadFile(*caFile)))
	return &tls.Config{RootCAs: roots, ServerName: *serverName}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
