// holdfast-go-load generates load on a cluster through etcd's own Go client. holdfast-bench starts
// it, reads its output, and stops it (bench/harness/go_load.h). The last argument selects the mode:
//
//	put, get   prints "ready" after the warm-up, "done" after the duration, then a line of JSON
//	idle       prints "ready" when every connection has made one call, and holds them
//
// The program exits with the reason as soon as a call fails or an idle connection is lost.
package main

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log"
	"math/rand"
	"net"
	"os"
	"runtime/debug"
	"sort"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/etcdserver/etcdserverpb"
	"go.etcd.io/etcd/pkg/transport"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/grpclog"
)

const (
	connectTimeout = 20 * time.Second
	idleDialers    = 16      // Well below any server's limit on concurrent handshakes.
	valuePool      = 1 << 24 // Values are slices of a pool of this many random bytes.
)

var (
	endpointList = flag.String("endpoints", "", "host:port or https://host:port, with commas")
	caFile       = flag.String("cacert", "", "the CAs of the servers")
	certFile     = flag.String("cert", "", "this client's certificate")
	keyFile      = flag.String("key", "", "its key")
	connections  = flag.Int("connections", 100, "spread over the endpoints")
	callers      = flag.Int("clients", 1000, "calls in flight")
	warmup       = flag.Duration("warmup", time.Second, "load that is not measured")
	duration     = flag.Duration("duration", 5*time.Second, "load that is measured")
	keyPrefix    = flag.String("key-prefix", "bench/", "first bytes of every key")
	keySize      = flag.Int("key-size", 24, "bytes")
	keySpace     = flag.Int64("key-space", 10000, "number of keys")
	valueSize    = flag.Int("value-size", 256, "bytes")
	seed         = flag.Int64("seed", 1, "of keys and values")
)

func check(err error, doing string) {
	if err != nil {
		log.Fatalf("%s: %v", doing, err)
	}
}

// tlsFor returns the TLS configuration for an endpoint, or nil if it is plaintext.
func tlsFor(endpoint string) *tls.Config {
	if !strings.HasPrefix(endpoint, "https://") {
		return nil
	}
	files := transport.TLSInfo{TrustedCAFile: *caFile, CertFile: *certFile, KeyFile: *keyFile}
	config, err := files.ClientConfig()
	check(err, "reading the files of TLS")
	return config
}

// anyKey picks at random one of the keys that holdfast-bench has loaded.
func anyKey(random *rand.Rand) string {
	return fmt.Sprintf("%s%0*d", *keyPrefix, *keySize-len(*keyPrefix), random.Int63n(*keySpace))
}

type operation func(client *clientv3.Client, random *rand.Rand)

func newPut() operation {
	bytes := make([]byte, valuePool+*valueSize)
	rand.New(rand.NewSource(*seed)).Read(bytes)
	values := string(bytes)
	return func(client *clientv3.Client, random *rand.Rand) {
		value := values[random.Intn(valuePool):][:*valueSize]
		_, err := client.Put(context.Background(), anyKey(random), value)
		check(err, "put")
	}
}

func get(client *clientv3.Client, random *rand.Rand) {
	key := anyKey(random)
	response, err := client.Get(context.Background(), key)
	check(err, "get")
	if len(response.Kvs) != 1 || len(response.Kvs[0].Value) != *valueSize {
		log.Fatalf("get: %s does not have a value of %d bytes", key, *valueSize)
	}
}

// latencies records the durations of the calls that have completed since the last reset.
type latencies struct {
	mutex sync.Mutex
	all   []time.Duration
}

func (l *latencies) add(one time.Duration) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.all = append(l.all, one)
}

func (l *latencies) reset() {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.all = nil
}

// token is an auth token that is sent with each call, as etcd's client does after its own login.
type token string

func (t token) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{"token": string(t)}, nil
}

func (token) RequireTransportSecurity() bool { return false }

// connect makes a client for each connection, as etcd's own benchmark does.
func connect(endpoints []string) []*clientv3.Client {
	options := []grpc.DialOption{grpc.WithBlock()}
	// The token is not a flag, because every user on the machine can read a command line.
	if given := os.Getenv("HOLDFAST_GO_LOAD_TOKEN"); given != "" {
		options = append(options, grpc.WithPerRPCCredentials(token(given)))
	}
	clients := make([]*clientv3.Client, *connections)
	for i := range clients {
		endpoint := endpoints[i%len(endpoints)]
		client, err := clientv3.New(clientv3.Config{
			Endpoints:   []string{endpoint},
			TLS:         tlsFor(endpoint),
			DialTimeout: connectTimeout,
			DialOptions: options,
		})
		check(err, "connecting to "+endpoint)
		clients[i] = client
	}
	return clients
}

func closedLoop(clients []*clientv3.Client, call operation) {
	var ended latencies
	for i := 0; i < *callers; i++ {
		go func(client *clientv3.Client, random *rand.Rand) {
			for {
				sent := time.Now()
				call(client, random)
				ended.add(time.Since(sent))
			}
		}(clients[i%len(clients)], rand.New(rand.NewSource(*seed+int64(i))))
	}
	time.Sleep(*warmup)
	ended.reset()
	begin := time.Now()
	fmt.Println("ready")
	time.Sleep(*duration)
	fmt.Println("done")
	ended.mutex.Lock() // Never unlocked, which stops the callers.
	report(ended.all, time.Since(begin))
}

func report(calls []time.Duration, window time.Duration) {
	if len(calls) == 0 {
		log.Fatalf("no call was answered in %v", window)
	}
	sort.Slice(calls, func(a, b int) bool { return calls[a] < calls[b] })
	check(json.NewEncoder(os.Stdout).Encode(map[string]float64{
		"calls":   float64(len(calls)),
		"seconds": window.Seconds(),
		"p50_ms":  calls[len(calls)/2].Seconds() * 1000,
		"p99_ms":  calls[len(calls)*99/100].Seconds() * 1000,
	}), "reporting")
}

// heldConn is a connection that exits the program when it is closed. gRPC would hide the loss, and
// a server that drops connections would appear to need few resources.
type heldConn struct{ net.Conn }

func (c heldConn) Close() error {
	log.Fatalf("%v has ended an idle connection; is `ulimit -Hn` high enough?", c.RemoteAddr())
	return nil
}

func dialHeld(ctx context.Context, address string) (net.Conn, error) {
	conn, err := (&net.Dialer{KeepAlive: -1}).DialContext(ctx, "tcp", address)
	check(err, "opening an idle connection")
	return heldConn{conn}, nil
}

// openIdle opens one idle connection. It uses plain gRPC with small buffers instead of etcd's
// client. The server sees no difference, and this process needs a fraction of the memory.
func openIdle(endpoint string, security grpc.DialOption) {
	ctx, cancel := context.WithTimeout(context.Background(), connectTimeout)
	defer cancel()
	conn, err := grpc.Dial(strings.TrimPrefix(endpoint, "https://"), security,
		grpc.WithContextDialer(dialHeld), grpc.WithReadBufferSize(512), grpc.WithWriteBufferSize(512))
	check(err, "connecting to "+endpoint)
	request := etcdserverpb.RangeRequest{Key: []byte(*keyPrefix), Serializable: true}
	_, err = etcdserverpb.NewKVClient(conn).Range(ctx, &request)
	check(err, "the call of an idle connection")
}

func holdIdle(endpoint string) {
	security := grpc.WithInsecure()
	if config := tlsFor(endpoint); config != nil {
		security = grpc.WithTransportCredentials(credentials.NewTLS(config))
	}
	var dialers sync.WaitGroup
	for first := 0; first < idleDialers; first++ {
		dialers.Add(1)
		go func(first int) {
			defer dialers.Done()
			for i := first; i < *connections; i += idleDialers {
				openIdle(endpoint, security)
			}
		}(first)
	}
	dialers.Wait()
	debug.SetGCPercent(-1) // A collection would take a core from the next measurement.
	fmt.Println("ready")
}

func main() {
	log.SetFlags(0)
	log.SetOutput(os.Stderr) // One of etcd's packages has redirected the log.
	clientv3.SetLogger(grpclog.NewLoggerV2(io.Discard, io.Discard, io.Discard))
	flag.Parse()
	if *endpointList == "" || *connections < 1 || *keySpace < 1 {
		log.Fatal("this program is started by holdfast-bench: run ./dev bench go-client")
	}
	endpoints := strings.Split(*endpointList, ",")
	switch flag.Arg(0) {
	case "put":
		closedLoop(connect(endpoints), newPut())
	case "get":
		closedLoop(connect(endpoints), get)
	case "idle":
		holdIdle(endpoints[0])
	default:
		log.Fatal("the last argument must be put, get or idle")
	}
	for { // holdfast-bench reads this process's CPU time, and then stops it.
		time.Sleep(time.Hour)
	}
}
