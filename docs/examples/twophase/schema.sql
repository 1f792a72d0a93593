CREATE TABLE accounts (name text PRIMARY KEY, balance bigint NOT NULL CHECK (balance >= 0));
INSERT INTO accounts VALUES ('alice', 100), ('bob', 100);

-- A transfer has taken place if it has a row here. The reference rejects an unknown account.
CREATE TABLE transfers (id text PRIMARY KEY, account text NOT NULL REFERENCES accounts, amount bigint NOT NULL);
