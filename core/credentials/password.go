package credentials

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"

	"golang.org/x/crypto/argon2"
	"golang.org/x/crypto/bcrypt"
	"golang.org/x/sync/semaphore"
	"golang.org/x/text/unicode/norm"

	"github.com/forkbikash/keyval/core/access"
)

// A hash takes 19 MiB and about 30 ms of CPU, the minimum that OWASP recommends.
const (
	memoryKiB = 19 << 10
	passes    = 2
	lanes     = 1
	saltBytes = 16
	hashBytes = 32
)

// Limits on the memory and time that an imported hash may demand.
const (
	maxMemoryKiB = 64 << 10
	maxPasses    = 10
	maxLanes     = 4
)

// maxPassword is in bytes.
const maxPassword = 4096

var (
	// ErrPassword means that a password is empty or too long.
	ErrPassword = fmt.Errorf("a password must have 1 to %d bytes", maxPassword)

	// ErrHash means that a hash has an unsupported format.
	ErrHash = errors.New("the hash is neither argon2id nor bcrypt")
)

// hashSlots bounds the memory that [Hash] uses.
var hashSlots = semaphore.NewWeighted(2)

// Hash returns the hash to store for a password, including its salt and parameters. It waits if too
// many hashes are being computed.
func Hash(ctx context.Context, password string) (string, error) {
	if password == "" || len(password) > maxPassword {
		return "", ErrPassword
	}
	if err := hashSlots.Acquire(ctx, 1); err != nil {
		return "", err
	}
	defer hashSlots.Release(1)
	salt := make([]byte, saltBytes)
	_, _ = rand.Read(salt) // it never fails
	hash := argon2.IDKey(normalize(password), salt, passes, memoryKiB, lanes, hashBytes)
	return argon{memory: memoryKiB, passes: passes, lanes: lanes, salt: salt, hash: hash}.String(), nil
}

// maxBcryptPassword is the longest password that bcrypt and etcd accept, in bytes.
const maxBcryptPassword = 72

// HashForEtcd returns a bcrypt hash of a password, as etcd stores it by default. It returns "" if the
// password is too long for that. Like [Hash], it may wait.
func HashForEtcd(ctx context.Context, password string) (string, error) {
	if len(password) > maxBcryptPassword {
		return "", nil
	}
	if err := hashSlots.Acquire(ctx, 1); err != nil {
		return "", err
	}
	defer hashSlots.Release(1)
	hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.DefaultCost) // etcd does not normalize
	return string(hash), err
}

// normalize converts a password to NFC, so that the same characters are the same bytes on any
// keyboard.
func normalize(password string) []byte { return norm.NFC.Bytes([]byte(password)) }

// CheckHash returns an error unless hash is a supported argon2id or bcrypt hash, from [Hash] or
// from another program.
func CheckHash(hash string) error {
	if _, err := parse(hash); err == nil {
		return nil
	}
	if cost, err := bcrypt.Cost([]byte(hash)); err != nil || cost > 14 {
		return ErrHash
	}
	return nil
}

// matches checks a password against a hash.
func matches(hash, password string) bool {
	if len(password) > maxPassword {
		return false
	}
	if h, err := parse(hash); err == nil {
		got := argon2.IDKey(normalize(password), h.salt, h.passes, h.memory, h.lanes, uint32(len(h.hash)))
		return subtle.ConstantTimeCompare(got, h.hash) == 1
	}
	return bcrypt.CompareHashAndPassword([]byte(hash), []byte(password)) == nil
}

// bcryptSalt matches a bcrypt hash up to the end of its salt. With any other salt, bcrypt fails
// before it does the work.
var bcryptSalt = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^\$2[a-z]?\$\d\d\$[./A-Za-z0-9]{22}`) })

// decoyOf returns a hash of no known password that takes as long to check as hash does. It is
// empty if checking hash takes no work.
func decoyOf(hash string) string {
	if h, err := parse(hash); err == nil {
		return h.decoy()
	}
	if cost, err := bcrypt.Cost([]byte(hash)); err == nil && bcryptSalt().MatchString(hash) {
		return fmt.Sprintf("$2a$%02d$%s", cost, strings.Repeat(".", 53))
	}
	return ""
}

// maxArgonDecoys bounds the work for a wrong password where imported argon2id hashes have many
// different parameters. bcrypt needs no bound: all costs together take less than twice the highest.
const maxArgonDecoys = 4

// decoys caches a decoy for each set of hash parameters in the rules.
type decoys struct {
	mu    sync.Mutex
	users []*access.User
	all   []string
}

func (d *decoys) of(rules *access.Rules) []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	users := rules.Users() // each login changes the rules, but not these
	if d.all != nil && slices.Equal(d.users, users) {
		return d.all
	}
	d.users, d.all = users, []string{argon{memory: memoryKiB, passes: passes, lanes: lanes}.decoy()}
	argons := 1
	for _, u := range users {
		decoy := decoyOf(u.Password())
		if decoy == "" || slices.Contains(d.all, decoy) {
			continue
		}
		if strings.HasPrefix(decoy, "$argon2id$") {
			if argons++; argons > maxArgonDecoys {
				continue
			}
		}
		d.all = append(d.all, decoy)
	}
	return d.all
}

type argon struct {
	memory, passes uint32
	lanes          uint8
	salt, hash     []byte
}

// String returns the usual form, which parse reads.
func (a argon) String() string {
	text := base64.RawStdEncoding.EncodeToString
	return fmt.Sprintf("$argon2id$v=%d$m=%d,t=%d,p=%d$%s$%s", argon2.Version, a.memory, a.passes, a.lanes, text(a.salt), text(a.hash))
}

func (a argon) decoy() string {
	a.salt, a.hash = make([]byte, saltBytes), make([]byte, hashBytes)
	return a.String()
}

// parse reads an argon2id hash in the usual form.
func parse(text string) (a argon, err error) {
	parts := strings.Split(text, "$")
	if len(parts) != 6 || parts[0] != "" || parts[1] != "argon2id" || parts[2] != fmt.Sprintf("v=%d", argon2.Version) {
		return a, ErrHash
	}
	if _, err := fmt.Sscanf(parts[3], "m=%d,t=%d,p=%d", &a.memory, &a.passes, &a.lanes); err != nil {
		return a, ErrHash
	}
	if parts[3] != fmt.Sprintf("m=%d,t=%d,p=%d", a.memory, a.passes, a.lanes) ||
		a.memory > maxMemoryKiB || a.passes == 0 || a.passes > maxPasses || a.lanes == 0 || a.lanes > maxLanes {
		return a, ErrHash
	}
	if a.salt, err = base64.RawStdEncoding.Strict().DecodeString(parts[4]); err != nil || len(a.salt) < 8 || len(a.salt) > 64 {
		return a, ErrHash
	}
	if a.hash, err = base64.RawStdEncoding.Strict().DecodeString(parts[5]); err != nil || len(a.hash) < 16 || len(a.hash) > 64 {
		return a, ErrHash
	}
	return a, nil
}
