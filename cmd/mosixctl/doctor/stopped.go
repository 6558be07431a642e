package doctor

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"syscall"

	"mosix/internal/config"
	"mosix/internal/identity"
)

// InitOrJoin is the advice for a machine that is not in a cluster.
const InitOrJoin = "sudo mosixctl cluster init   # or: sudo mosixctl cluster join"

// LacksCertificate reports whether this machine has no certificate. It returns false if the caller
// may not look into the state directory.
func LacksCertificate(conf config.Config) bool {
	_, err := os.Stat(filepath.Join(conf.StateDir, identity.NodeCertFile))
	return errors.Is(err, fs.ErrNotExist)
}

// ExamineStopped returns the findings about this machine if its agent does not answer. file is the
// agent's configuration.
func ExamineStopped(file string) []Finding {
	var out findings
	conf, err := config.Load(file, file != config.Path)
	if err != nil {
		out.problem(Agent, "configuration", editConfig, "The agent cannot start: %v.", err)
		return out
	}
	var ident *identity.Identity
	if err = identity.ErrNotAdmitted; !LacksCertificate(conf) { // Load would create a key
		ident, err = identity.Load(conf.StateDir)
	}
	start := "sudo mosixctl agent start"
	switch {
	case errors.Is(err, fs.ErrPermission):
		out.remark(Agent, "not-root", InitOrJoin, "Only root can see whether this machine is in a cluster. If it is not, make one or join one.")
		start = "sudo mosixctl doctor   # says why"
	case errors.Is(err, identity.ErrNotAdmitted):
		out.problem(Agent, "not-admitted", InitOrJoin, "No agent answers, and %s has no certificate: this machine is not in a cluster.", conf.StateDir)
		return out
	case err != nil:
		out.problem(Agent, "certificate", joinAgain, "The certificate cannot be used: %v.", err)
	case string(ident.Name()) != conf.Name:
		out.problem(Agent, "name", editConfig, "This machine is called %q, but its certificate is for %q. Set name = %[2]q.", conf.Name, ident.Name())
	}
	out.ports(conf)
	out.problem(Agent, "stopped", start, "The agent does not answer.")
	return out
}

// ports checks that the agent could listen on its three TCP ports.
func (fs *findings) ports(conf config.Config) {
	for port := conf.Port; port <= conf.Port+2; port++ {
		switch l, err := net.Listen("tcp", net.JoinHostPort(conf.Bind, strconv.Itoa(port))); {
		case err == nil:
			l.Close()
		case errors.Is(err, syscall.EADDRINUSE):
			fs.problem(Agent, "port", fmt.Sprintf("sudo ss -tlnp sport = :%d", port), "A program uses the TCP port %d. Stop it, or set another port in the configuration.", port)
		case errors.Is(err, syscall.EADDRNOTAVAIL):
			fs.problem(Agent, "address", editConfig, "No network interface has the address %s. Correct or remove bind.", conf.Bind)
			return
		}
	}
}
