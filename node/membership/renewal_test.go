package membership

import (
	"testing"
	"time"

	"mosix/internal/identity"
)

func TestWhichCertificatesAreRenewed(t *testing.T) {
	cert := func(admitted, ends int, w *identity.Warrant) identity.Certificate {
		day := func(n int) time.Time { return time.Now().UTC().AddDate(0, 0, n) }
		return identity.Certificate{Serial: uint64(day(admitted).UnixNano()), Expires: day(ends), Warrant: w}
	}
	if renewable(cert(-6, 1, nil)) || !renewable(cert(-300, 65, nil)) {
		t.Error("an admission for a year must be renewed, and one for a week must not")
	}
	deputy := cert(0, 300, &identity.Warrant{})
	if replaces(deputy, cert(0, 100, nil)) || !replaces(deputy, cert(0, 40, nil)) || !replaces(cert(0, 365, nil), deputy) {
		t.Error("a certificate with a warrant must be the last resort: it ends with the membership of its signer")
	}
}
