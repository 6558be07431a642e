package checkpoint

import "path/filepath"

// After one getpwuid, the library of SSSD keeps a cache mapped, and often a connection open. It replaces both when
// SSSD starts again. So a restart gives the job what it would find then: a removed cache and a closed connection.

// SSSDSocket is where SSSD answers lookups.
const SSSDSocket = "/var/lib/sss/pipes/nss"

// IsSSSDCache reports whether path names a cache of SSSD.
func IsSSSDCache(path Text) bool { return filepath.Dir(string(path)) == "/var/lib/sss/mc" }
