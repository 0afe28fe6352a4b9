package objstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

// roleTimeout bounds the request for the credentials of a role, because outside a cloud nobody answers it.
const roleTimeout = 10 * time.Second

// errNoCredentials means that no source has credentials at the first request. A renewal that fails does not wrap it, and is repeated.
var errNoCredentials = errors.New("no credentials")

// credentialChain takes credentials from the first source that has some: the environment, the shared files, or the role. The chain
// of minio-go drops the errors of its sources and sends unsigned requests, so that the user would see only AccessDenied.
//
// The credentials.Credentials around it guards it with a mutex.
type credentialChain struct {
	transport http.RoundTripper    // for the servers of roles; that of the client takes only replies of S3
	source    credentials.Provider // nil until one has had credentials
}

func (c *credentialChain) IsExpired() bool { return c.source == nil || c.source.IsExpired() }

func (c *credentialChain) Retrieve() (credentials.Value, error) {
	return c.RetrieveWithCredContext(&credentials.CredContext{})
}

func (c *credentialChain) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	if c.source == nil {
		v, err := c.find(cc)
		if err != nil {
			return v, fmt.Errorf("%w: %w", errNoCredentials, err)
		}
		return v, nil
	}
	v, err := c.take(c.source, cc)
	if err != nil {
		return v, fmt.Errorf("renew the credentials: %w", err)
	}
	return v, nil
}

// find tries the sources in their order. It stops at one that the user has chosen, because the next would be another identity.
func (c *credentialChain) find(cc *credentials.CredContext) (credentials.Value, error) {
	v, err := c.take(&credentials.EnvAWS{}, cc)
	if err == nil {
		return v, nil
	}
	if v.AccessKeyID != "" || v.SecretAccessKey != "" {
		return v, errors.New("only one of AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY is set")
	}
	chosen := readProfile()
	if chosen.has("role_arn") { // minio-go ignores it, and would take the keys that are meant only to assume the role
		return v, fmt.Errorf("profile %q has role_arn, and Millrace assumes no role from a profile: "+
			"use a profile with credential_process, or AWS_ROLE_ARN with AWS_WEB_IDENTITY_TOKEN_FILE", chosen.name)
	}
	v, fileErr := c.take(&credentials.FileAWSCredentials{}, cc)
	if fileErr == nil {
		return v, nil
	}
	if profile := os.Getenv("AWS_PROFILE"); profile != "" && !errors.Is(fileErr, errNoKeys) {
		return v, fmt.Errorf("profile %q of AWS_PROFILE: %w", profile, fileErr)
	}
	if chosen.namesIdentity() {
		return v, fmt.Errorf("profile %q: %w", chosen.name, fileErr)
	}
	role, err := roleSource()
	if err == nil {
		if v, err = c.take(role, cc); err == nil {
			return v, nil
		}
	}
	return v, fmt.Errorf("AWS_ACCESS_KEY_ID is not set; shared files: %w; role: %w. For a public bucket, add anonymous=true to its address", fileErr, err)
}

var errNoKeys = errors.New("no access key with a secret")

// take returns the credentials of source, and keeps to it if they are complete.
func (c *credentialChain) take(source credentials.Provider, cc *credentials.CredContext) (credentials.Value, error) {
	bounded := *cc
	if cc.Client != nil {
		bounded.Client = &http.Client{Transport: c.transport, CheckRedirect: cc.Client.CheckRedirect}
	}
	if _, isRole := source.(*credentials.IAM); isRole {
		ctx, cancel := context.WithTimeout(context.Background(), roleTimeout)
		defer cancel()
		bounded.Context = ctx
	}
	v, err := source.RetrieveWithCredContext(&bounded)
	if err != nil {
		return v, errors.New(err.Error()) // a missing file of credentials must not pass for a missing file of the repository
	}
	if v.AccessKeyID == "" || v.SecretAccessKey == "" {
		return v, errNoKeys
	}
	c.source = source
	return v, nil
}

// roleSource returns the role of the pod, the task or the machine. The provider chooses among them in the same order, but
// reads none of these endpoints from the environment.
func roleSource() (*credentials.IAM, error) {
	switch {
	case os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE") != "":
		return &credentials.IAM{Endpoint: cmp.Or(os.Getenv("AWS_ENDPOINT_URL_STS"), os.Getenv("AWS_ENDPOINT_URL"))}, nil
	case os.Getenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI") != "", os.Getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI") != "":
		return &credentials.IAM{}, nil
	case envIsTrue("AWS_EC2_METADATA_DISABLED"):
		return nil, errors.New("AWS_EC2_METADATA_DISABLED is set")
	}
	return &credentials.IAM{Endpoint: strings.TrimSuffix(os.Getenv("AWS_EC2_METADATA_SERVICE_ENDPOINT"), "/")}, nil
}
