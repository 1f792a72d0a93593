-- Fencing for MySQL 8.0.29+ and MariaDB. Rejects writes from clients that have lost their lock.
--
-- Install it with `mysql DATABASE < mysql.sql`. It is safe to run more than once.
-- Callers need the EXECUTE privilege, plus SELECT, INSERT and UPDATE on the table. The protected tables must use InnoDB.
--
--   START TRANSACTION;
--   CALL lockstep_fence('/orders/42', 7, 6); -- resource, token, floor
--   UPDATE orders SET state = 'paid' WHERE id = 42;
--   COMMIT;
--
-- Call it before writing, in the same transaction. MySQL does not abort the transaction on error, so the caller must roll back.
-- It fails with these SQLSTATEs:
--
--   LS001  The lock has a newer holder. Roll back and stop working.
--   22023  The resource, token or floor is invalid.
--   25000  The procedure was called outside a transaction.

-- fence.SQL in Go can use this table. Names are binary because MySQL's default collation ignores case and accents.
CREATE TABLE IF NOT EXISTS lockstep_fence (
  resource VARBINARY(2048) NOT NULL PRIMARY KEY,
  floor    BIGINT NOT NULL,
  checks   BIGINT NOT NULL
) ENGINE = InnoDB ROW_FORMAT = DYNAMIC;

-- This is a procedure because only superusers can create functions when binary logging is enabled.
-- The token and floor are TEXT because a non-strict sql_mode would silently coerce invalid input to BIGINT.
DELIMITER //
CREATE PROCEDURE IF NOT EXISTS lockstep_fence(given_resource TEXT CHARACTER SET utf8mb4, given_token TEXT, given_floor TEXT)
MODIFIES SQL DATA SQL SECURITY INVOKER
BEGIN
  DECLARE new_token, new_floor, highest DECIMAL(19);
  DECLARE message VARCHAR(128);
  DECLARE no_savepoint CONDITION FOR 1305;
  DECLARE EXIT HANDLER FOR no_savepoint
    SIGNAL SQLSTATE '25000' SET MESSAGE_TEXT = 'lockstep_fence: start a transaction, call this, and write in the same transaction';

  -- Check for a transaction. Outside one, the savepoint is discarded immediately and RELEASE fails.
  SAVEPOINT lockstep_fence;
  RELEASE SAVEPOINT lockstep_fence;

  IF given_token REGEXP '^[0-9]{1,19}$' AND given_floor REGEXP '^[0-9]{1,19}$' THEN
    SET new_token = given_token, new_floor = given_floor;
  END IF;
  IF (CHAR_LENGTH(given_resource) BETWEEN 1 AND 512 AND new_floor < new_token AND new_token < 1 << 63) IS NOT TRUE THEN
    SIGNAL SQLSTATE '22023'
      SET MESSAGE_TEXT = 'lockstep_fence: pass a resource of 1 to 512 characters, then the token, then its floor (0 <= floor < token)';
  END IF;

  -- This locks the row until the transaction ends. FOR UPDATE reads the latest version instead of a snapshot.
  INSERT INTO lockstep_fence (resource, floor, checks) VALUES (given_resource, new_floor, 1)
  ON DUPLICATE KEY UPDATE floor = GREATEST(floor, new_floor), checks = checks + 1;
  SELECT floor INTO highest FROM lockstep_fence WHERE resource = given_resource FOR UPDATE;

  IF (new_token > highest) IS NOT TRUE THEN
    SET message = CONCAT('lockstep_fence: token ', new_token, ' is not above the floor ', highest, '; the writer must stop');
    SIGNAL SQLSTATE 'LS001' SET MESSAGE_TEXT = message;
  END IF;
END//
DELIMITER ;
