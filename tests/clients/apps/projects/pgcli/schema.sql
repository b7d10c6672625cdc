CREATE SCHEMA archive;
CREATE TYPE binding AS ENUM ('paperback', 'hardcover');
CREATE DOMAIN page_count AS integer CHECK (VALUE > 0);
CREATE TABLE authors (id serial PRIMARY KEY, full_name text NOT NULL UNIQUE);
CREATE TABLE books (
    id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    author_id integer NOT NULL REFERENCES authors,
    title varchar(200) NOT NULL CONSTRAINT title_given CHECK (title <> ''),
    binding binding DEFAULT 'paperback',
    pages page_count
);
CREATE INDEX books_by_title ON books (lower(title));
COMMENT ON COLUMN books.title IS 'as on the cover';
CREATE TABLE archive.loans (book_id bigint, due date) PARTITION BY RANGE (due);
CREATE TABLE archive.loans_early PARTITION OF archive.loans FOR VALUES FROM (MINVALUE) TO ('2020-01-01');
CREATE VIEW thick_books AS SELECT title FROM books WHERE pages > 500;
CREATE MATERIALIZED VIEW book_counts AS SELECT author_id, count(*) FROM books GROUP BY author_id;
CREATE FUNCTION reading_hours(pages integer, per_hour integer DEFAULT 40) RETURNS integer LANGUAGE sql AS 'SELECT pages / per_hour';
CREATE FUNCTION keep_row() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
CREATE TRIGGER keep_books BEFORE DELETE ON books FOR EACH ROW EXECUTE FUNCTION keep_row();
