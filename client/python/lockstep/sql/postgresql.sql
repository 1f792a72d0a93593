-- Fencing for PostgreSQL. Rejects writes from clients that have lost their lock.
--
-- Install it with `psql -1 -v ON_ERROR_STOP=1 -f postgresql.sql`. Running it again preserves existing floors.
-- Callers need SELECT, INSERT and UPDATE privileges on the table.
--
--   BEGIN;
--   SELECT lockstep_fence('/orders/42', 7, 6); -- resource, token, floor
--   UPDATE orders SET state = 'paid' WHERE id = 42;
--   COMMIT;
--
-- Call it before writing, in the same transaction. It fails with these SQLSTATEs:
--
--   LS001  The lock has a newer holder. Roll back and stop working.
--   22023  The resource, token or floor is invalid.

-- fence.SQL in Go uses the same table.
CREATE TABLE IF NOT EXISTS lockstep_fence (
  resource VARCHAR(512) NOT NULL PRIMARY KEY,
  floor    BIGINT NOT NULL,
  checks   BIGINT NOT NULL
);

-- The function must not be STRICT, or a NULL argument would skip the check and allow the write.
CREATE OR REPLACE FUNCTION lockstep_fence(resource text, token bigint, floor bigint) RETURNS void
LANGUAGE plpgsql VOLATILE CALLED ON NULL INPUT AS $$
#variable_conflict use_column
DECLARE
  highest bigint;
BEGIN
  IF (char_length(resource) BETWEEN 1 AND 512 AND 0 <= floor AND floor < token) IS NOT TRUE THEN
    RAISE 'lockstep_fence: pass a resource of 1 to 512 characters, then the token, then its floor (0 <= floor < token)'
      USING ERRCODE = '22023';
  END IF;

  -- Always update the row. This locks it until commit and aborts any transaction with an older snapshot.
  INSERT INTO lockstep_fence AS seen (resource, floor, checks) VALUES (resource, floor, 1)
  ON CONFLICT (resource) DO UPDATE SET floor = greatest(seen.floor, excluded.floor), checks = seen.checks + 1
  RETURNING seen.floor INTO STRICT highest;

  IF token <= highest THEN
    RAISE 'lockstep_fence: token % is not above the floor % seen at "%"; the writer must stop', token, highest, resource
      USING ERRCODE = 'LS001';
  END IF;
END
$$;

-- Pin search_path so that every caller uses the same table.
DO $$
BEGIN
  EXECUTE format('ALTER FUNCTION lockstep_fence(text, bigint, bigint) SET search_path = %I, pg_temp', current_schema());
END
$$;
