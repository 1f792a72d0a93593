CREATE TABLE prices (cents integer NOT NULL);
INSERT INTO prices VALUES (100);
