package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/conclave-kv/conclave/internal/base/outage"
)

// The values of Access.CredentialsSource.
const (
	sourceStatic      = "static"
	sourceWebIdentity = "web-identity"
	sourceContainer   = "container"
	sourceInstance    = "instance"
)

// The variables by which a platform offers a role.
const (
	envIdentityToken     = "AWS_WEB_IDENTITY_TOKEN_FILE" //nolint:gosec // a name
	envContainerRelative = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"
	envContainerFull     = "AWS_CONTAINER_CREDENTIALS_FULL_URI"
)

// roleTimeout bounds a request for credentials, which minio-go does not cancel with its caller.
const roleTimeout = 10 * time.Second

// role returns temporary credentials from the selected source, and from no other. They are
// requested on first use, and again before they expire.
func (a Access) role(b *bucket) (*credentials.Credentials, error) {
	endpoint, err := roleEndpoint(a.CredentialsSource, os.Getenv, b.region, s3utils.IsAmazonEndpoint(*b.endpoint))
	if err == nil && a.CredentialsFile != "" {
		err = errors.New("it cannot be combined with --backup-credentials-file; remove one of them")
	}
	if err == nil {
		err = outage.Mark(checkTokenFile(a.CredentialsSource))
	}
	if err != nil {
		return nil, fmt.Errorf("--backup-credentials-source %s: %w", a.CredentialsSource, err)
	}

	if a.CredentialsSource != sourceWebIdentity {
		a.Proxy = "" // these services are local: a proxy would see the credentials, or get those of its own host
	}
	t, err := a.transport(endpoint.Scheme == "https")
	if err != nil {
		return nil, err
	}

	client := &http.Client{
		Transport: t, Timeout: roleTimeout,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	return credentials.New(&roleProvider{
		IAM: credentials.IAM{Client: client, Endpoint: endpoint.String()}, source: a.CredentialsSource, host: endpoint.Host,
	}), nil
}

// roleEndpoint returns where a source issues credentials.
func roleEndpoint(source string, env func(string) string, region string, onAmazon bool) (*url.URL, error) {
	// minio-go's provider selects its protocol by the variables, in this order.
	offered := sourceInstance
	variable := ""
	switch {
	case env(envIdentityToken) != "":
		offered = sourceWebIdentity
		variable = envIdentityToken
	case env(envContainerRelative) != "":
		offered = sourceContainer
		variable = envContainerRelative
	case env(envContainerFull) != "":
		offered = sourceContainer
		variable = envContainerFull
	}

	switch {
	case !slices.Contains([]string{sourceWebIdentity, sourceContainer, sourceInstance}, source):
		return nil, errors.New("unknown source; use static, web-identity, container or instance")
	case source == sourceWebIdentity && offered != source:
		return nil, errors.New(envIdentityToken + " is not set; on EKS, annotate the service account with eks.amazonaws.com/role-arn and recreate the pod")
	case source == sourceContainer && offered == sourceInstance:
		return nil, errors.New("neither " + envContainerFull + " nor " + envContainerRelative + " is set; assign a role to the pod or task, and recreate it")
	case source != offered:
		return nil, fmt.Errorf("%s is set and would take precedence; unset it, or use --backup-credentials-source %s", variable, offered)
	case source == sourceWebIdentity:
		return stsEndpoint(env, region, onAmazon)
	case source == sourceContainer:
		return containerEndpoint(env)
	case strings.EqualFold(env("AWS_EC2_METADATA_DISABLED"), "true"):
		return nil, errors.New("AWS_EC2_METADATA_DISABLED forbids the use of the instance metadata service")
	}
	return serverFrom(env, "AWS_EC2_METADATA_SERVICE_ENDPOINT", credentials.DefaultIAMRoleEndpoint)
}

// serverFrom returns the server in a variable, or a default.
func serverFrom(env func(string) string, name, fallback string) (*url.URL, error) {
	u, ok := parseServer(cmp.Or(env(name), fallback))
	if !ok {
		return nil, errors.New(name + " must be https://HOST:PORT or http://HOST:PORT")
	}
	return &url.URL{Scheme: u.Scheme, Host: u.Host}, nil
}

func stsEndpoint(env func(string) string, region string, onAmazon bool) (*url.URL, error) {
	const name = "AWS_ENDPOINT_URL_STS"
	fallback := credentials.DefaultSTSRoleEndpoint
	switch {
	case env(name) != "":
	case !onAmazon: // a guess could send the token or the credentials to the wrong party
		return nil, errors.New("the bucket is not at Amazon, so set " + name + " to the URL of its token service")
	case env("AWS_ROLE_ARN") == "":
		return nil, errors.New("AWS_ROLE_ARN is not set")
	case strings.HasPrefix(region, "cn-"):
		fallback = "https://sts." + region + ".amazonaws.com.cn"
	case region != "":
		fallback = "https://sts." + region + ".amazonaws.com"
	}
	return serverFrom(env, name, fallback)
}

// containerAgents are the addresses of the credential agents of ECS and EKS.
var containerAgents = []string{"169.254.170.2", "169.254.170.23", "fd00:ec2::23"}

func containerEndpoint(env func(string) string) (*url.URL, error) {
	name := envContainerFull
	text := env(envContainerFull)
	if relative := env(envContainerRelative); relative != "" {
		name = envContainerRelative
		text = credentials.DefaultECSRoleEndpoint + "/" + strings.TrimPrefix(relative, "/")
	}
	u, err := url.Parse(text)
	if err != nil || u.Host == "" {
		return nil, errors.New(name + " is not a valid URL")
	}

	addr, _ := netip.ParseAddr(u.Hostname()) // a host name matches no address
	local := addr.IsLoopback() || u.Hostname() == "localhost" || slices.Contains(containerAgents, addr.String())
	if u.Scheme == "https" || (u.Scheme == "http" && local) {
		return u, nil
	}
	return nil, errors.New(name + " must use https, a loopback address or the address of the ECS or EKS agent")
}

// roleProvider checks the results of minio-go's provider, and names the source in errors.
type roleProvider struct {
	credentials.IAM
	source, host string
}

// retrieve bounds minio-go's provider, which reads the token file without a timeout.
func (p *roleProvider) retrieve(cc *credentials.CredContext) (credentials.Value, error) {
	ctx := context.Background()
	if cc != nil && cc.Context != nil {
		ctx = cc.Context
	}

	const maxRequests = 3 // to the instance metadata service
	iam := p.IAM          // an abandoned call changes only this copy
	v, err := outage.Within(ctx, maxRequests*roleTimeout, "the token file", func() (credentials.Value, error) { return iam.RetrieveWithCredContext(cc) })
	if err == nil {
		p.IAM = iam
	}
	return v, err
}

func (p *roleProvider) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	v, err := p.retrieve(cc)
	if err == nil && (v.AccessKeyID == "" || v.SecretAccessKey == "") {
		p.SetExpiration(time.Time{}, 0)
		err = errors.New("the response has no keys")
	}
	if err == nil {
		return v, nil
	}

	if request, ok := errors.AsType[*url.Error](err); ok { // on ECS, the path of the URL is a secret
		err = request.Err
	}
	hint := map[string]string{
		sourceWebIdentity: "check that the role in AWS_ROLE_ARN trusts this service account",
		sourceContainer:   "check that the pod or task has a role, and can reach the agent",
		sourceInstance:    "check that the instance has a role; from a container, the metadata hop limit must be at least 2",
	}[p.source]
	return credentials.Value{}, fmt.Errorf("get %s credentials from %s: %w; %s", p.source, p.host, err, hint)
}
