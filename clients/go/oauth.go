package barnabastest

import (
	"testing"
	"time"
)

// An IdentityProvider signs the tokens of a broker with [WithOAuth], and serves a token endpoint.
type IdentityProvider struct {
	// TokenURL takes client credentials, such as those of [Broker.SASL].
	TokenURL string
	// JWKSURL, Issuer and Audience are for an application that checks the tokens too.
	JWKSURL, Issuer, Audience string
	broker                    *Broker
}

// OAuth returns the identity provider. It needs [WithOAuth].
func (b *Broker) OAuth(t testing.TB) *IdentityProvider {
	t.Helper()
	if b.started.ConfluentConfig["sasl.mechanism"] != "OAUTHBEARER" {
		t.Fatal("OAuth needs the option WithOAuth")
	}
	p := &IdentityProvider{broker: b}
	b.must(t, "oauth.token_url", nil, &p.TokenURL)
	b.must(t, "oauth.jwks_url", nil, &p.JWKSURL)
	b.must(t, "oauth.issuer", nil, &p.Issuer)
	b.must(t, "oauth.audience", nil, &p.Audience)
	return p
}

// Token returns a token for any user, also while the endpoint is stopped.
// With a lifetime of 0 it has already expired.
func (p *IdentityProvider) Token(t testing.TB, user string, lifetime time.Duration) (token string) {
	t.Helper()
	p.broker.must(t, "oauth.token", Params{"user": user, "lifetime": lifetime.Seconds()}, &token)
	return token
}

// SetTokenLifetime has the endpoint's later tokens last this long, instead of an hour.
func (p *IdentityProvider) SetTokenLifetime(t testing.TB, lifetime time.Duration) {
	t.Helper()
	p.broker.must(t, "oauth.set_token_lifetime", Params{"lifetime": lifetime.Seconds()}, nil)
}

// Stop has the endpoint refuse connections. Tokens that clients already have stay valid.
func (p *IdentityProvider) Stop(t testing.TB) {
	t.Helper()
	p.broker.must(t, "oauth.stop", nil, nil)
}

// Start has the endpoint serve again, at the same URL.
func (p *IdentityProvider) Start(t testing.TB) {
	t.Helper()
	p.broker.must(t, "oauth.start", nil, nil)
}
