;; A guest reads the clock millions of times, and a call into Go costs more than a microsecond. These two modules serve those reads,
;; exactly as system.call does. A blank line separates them.
;;
;; The guest imports its clock, and the clock needs the guest's memory. This stub breaks the cycle by calling through a table.
(module
  (table (export "table") 1 funcref)
  (global (export "elapsed") (mut i64) (i64.const 0))
  (func (export "read") (param i32 i64 i32) (result i32)
    (call_indirect (param i32 i64 i32) (result i32) (local.get 0) (local.get 1) (local.get 2) (i32.const 0))))

;; The clock is instantiated after the guest and adds itself to the table. Package host fills in tick, dawn and epoch, in nanoseconds.
(module
  (import "" "table" (table 1 funcref))
  (import "" "elapsed" (global $elapsed (mut i64)))
  (import "" "memory" (memory 0))
  (import "" "system" (func $system (param i32 i64 i32) (result i32)))
  (global $readings (mut i32) (i32.const 0))
  (elem (i32.const 0) $read)
  (func $read (param $clock i32) (param $precision i64) (param $result i32) (result i32)
    ;; Forward every 1,024th read to the host so that it can stop a guest that makes no other calls.
    (global.set $readings (i32.add (global.get $readings) (i32.const 1)))
    (if (i32.eqz (i32.and (global.get $readings) (i32.const 1023)))
      (then (return (call $system (local.get $clock) (local.get $precision) (local.get $result)))))
    (global.set $elapsed (i64.add (global.get $elapsed) (i64.const %d)))
    (i64.store (local.get $result)
      (i64.add (global.get $elapsed) (select (i64.const %d) (i64.const %d) (local.get $clock))))
    (i32.const 0)))
