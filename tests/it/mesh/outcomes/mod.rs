//! Tests of the table "What happens when" that need real programs. `tests/virtual/mesh/outcomes` has the others.

mod ended_access;
