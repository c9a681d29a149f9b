//! A Python client parses every response into its own models, which reject deviations from Harbor's API:
//! `tests/harbor/python/models.py`.

use tests::node::TestNode;

use super::{evaluate, pushed, python, run_python};

#[test]
fn harbor_client_in_python_reads_every_answer_into_its_models() {
    let python = python();
    let node = TestNode::plain();
    let environment = pushed(&node);
    evaluate(&run_python(&python, "models.py", &environment), &node, 60);
}
