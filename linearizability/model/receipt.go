package model

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"slices"
	"time"

	"lockstep/linearizability/history"
)

// usedSecretReceipt stores the rejection to return if a recently used secret is presented again.
type usedSecretReceipt struct {
	createdAt  time.Duration
	secretHash string
	// principal is the principal that is charged for the receipt.
	principal string
	reason    history.Reason
	// The remaining fields mirror history.Result.
	limitName, permission, path string
	quota                       uint32
	endReason                   history.EndReason
}

func (s *Service) rejectionFromReceipt(r *usedSecretReceipt) history.Result {
	rejection := s.reject(r.reason)
	rejection.Limit, rejection.Quota = r.limitName, r.quota
	rejection.Permission, rejection.Path = r.permission, r.path
	rejection.EndReason = r.endReason
	return rejection
}

func (s *Service) findSecretReceipt(hash string) *usedSecretReceipt {
	return findFirst(s.secretReceipts, func(r *usedSecretReceipt) bool { return r.secretHash == hash })
}

func (s *Service) storeSecretReceipt(hash, principal string, rejection history.Result) {
	r := &usedSecretReceipt{
		createdAt: s.now, secretHash: hash, principal: principal, reason: rejection.Reason, endReason: rejection.EndReason,
		limitName: rejection.Limit, quota: rejection.Quota, permission: rejection.Permission, path: rejection.Path,
	}
	i, _ := slices.BinarySearchFunc(s.secretReceipts, r, func(a, b *usedSecretReceipt) int {
		return cmp.Or(cmp.Compare(a.createdAt, b.createdAt), cmp.Compare(a.secretHash, b.secretHash))
	})
	s.secretReceipts = slices.Insert(s.secretReceipts, i, r)
}

func (s *Service) expireSecretReceipts() {
	for n := 0; n < s.limits.ReceiptsPerEntry && len(s.secretReceipts) > 0 && s.secretReceipts[0].createdAt+receiptRetention <= s.now; n++ {
		s.secretReceipts = s.secretReceipts[1:]
	}
}

// extensionReceiptHash returns the receipt key for an extension with a nonce. The exact value affects only
// the eviction order.
func extensionReceiptHash(c *history.Command) string {
	secret, _ := hex.DecodeString(c.SecretHash)
	hash := sha256.Sum256(binary.BigEndian.AppendUint64(secret, c.Nonce))
	hash[0] ^= 1
	return hex.EncodeToString(hash[:])
}
