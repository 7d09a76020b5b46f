package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conclave-kv/conclave/internal/base/joinwire"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/test/testproc"
)

// floodClients send bad login tokens to each member. A client sends its next token as soon as the last one is refused.
const floodClients = 67

// floodSpec is the input of a flood process.
type floodSpec struct {
	Endpoint      string // host:port of one member
	Duration      time.Duration
	CA, Cert, Key string
}

// flood sends bad login tokens to a member from a separate process, and returns how many the member refused.
func (b *bench) flood(ctx context.Context, k *cluster, at *member, duration time.Duration) (refused int64, err error) {
	input, err := json.Marshal(floodSpec{Endpoint: at.client, Duration: duration, CA: k.certs.ca, Cert: k.certs.cert, Key: k.certs.key})
	if err != nil {
		return 0, err
	}

	var out, complaint bytes.Buffer
	cmd := exec.CommandContext(ctx, b.self, "flood")
	cmd.Stdin = bytes.NewReader(input)
	cmd.Stdout = &out
	cmd.Stderr = &complaint
	cmd.SysProcAttr = testproc.DieWithParent()
	if err := cmd.Run(); err != nil {
		return 0, fmt.Errorf("flood of tokens: %w: %s", err, strings.TrimSpace(complaint.String()))
	}

	err = json.Unmarshal(out.Bytes(), &refused)
	return refused, err
}

// runFlood is the process of a flood. It prints how many tokens were refused.
func runFlood(ctx context.Context, _ []string) error {
	var spec floodSpec
	if err := json.NewDecoder(os.Stdin).Decode(&spec); err != nil {
		return fmt.Errorf("read the flood from standard input: %w", err)
	}
	certs, err := loadCerts(spec.CA, spec.Cert, spec.Key)
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, spec.Duration)
	defer cancel()
	var refused atomic.Int64
	var clients sync.WaitGroup
	for range floodClients {
		clients.Go(func() { refused.Add(spec.sendTokens(ctx, certs.tls)) })
	}
	clients.Wait()

	return json.NewEncoder(os.Stdout).Encode(refused.Load())
}

// sendTokens logs in with the token of an unknown issuer until ctx ends. It returns how often the member
// examined and refused the token.
func (s floodSpec) sendTokens(ctx context.Context, config *tls.Config) (refused int64) {
	encode := base64.RawURLEncoding.EncodeToString
	claims := fmt.Appendf(nil, `{"iss":"https://issuer.invalid","aud":"bench","sub":"flood","exp":%d}`, time.Now().Add(time.Hour).Unix())
	request := &conclavepb.JoinRequest{IdToken: encode([]byte(`{"alg":"ES256"}`)) + "." + encode(claims) + "." + encode(make([]byte, 64))}
	for ctx.Err() == nil {
		resp := new(conclavepb.JoinResponse)
		err := joinwire.Exchange(ctx, new(net.Dialer).DialContext, "https://"+s.Endpoint, config, request, resp)
		if err == nil && resp.GetRefusal() != "" && !resp.GetElsewhere() {
			refused++
		}
	}
	return refused
}
