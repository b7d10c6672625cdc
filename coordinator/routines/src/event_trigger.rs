//! The functions of event triggers, in which TG_EVENT and TG_TAG are variables.

use std::sync::Arc;

use common::datum::Datum;
use common::error::Report;
use common::ids::Oid;
use common::types::Scalar;
use executor::session::SessionState;
use executor::session::call_frame::CallFrame;
use executor::transaction_control::end_implicit;
use executor::triggers::schema_events::EventFiring;
use plpgsql::{Returns, Signature};

use crate::instance::Instance;
use crate::interpreter::Interpreter;
use crate::slots::Slot;

/// Runs a function for an event. It is compiled each time, since the schema is changing.
pub(crate) async fn run(
    session: &mut SessionState,
    function: Oid,
    firing: Arc<EventFiring>,
) -> Result<(), Report> {
    let routine = session.state().routine(function).cloned();
    let routine =
        routine.ok_or_else(|| Report::internal("the function of an event trigger has gone"))?;
    if routine.language != "plpgsql" {
        return Err(Report::unsupported(format!(
            "an event trigger function in the language {}",
            routine.language
        )));
    }
    let signature = Signature {
        name: &routine.name,
        arguments: &[],
        others: &["tg_event", "tg_tag"],
        returns: Returns::Void,
        returns_set: false,
    };
    let slots = [firing.event.name(), &firing.tag]
        .map(|text| Slot::Value(Scalar::Text.into(), Datum::Text(text.to_owned())));
    let (program, shapes) =
        (plpgsql::parse(&routine.body, &signature)?, slots.each_ref().map(Slot::shape));
    let is_alone = session.open_block(true);
    let result = async {
        let mut frame = CallFrame::new(session)?;
        frame.enter(&routine)?;
        frame.schema_event = Arc::downgrade(&firing);
        let instance = Instance::new(&frame, format!("{}()", routine.name), program, &shapes)?;
        Interpreter::new(&mut frame, Arc::new(instance), slots.into(), false).run().await
    }
    .await;
    let ended = if is_alone { end_implicit(session, result.is_ok()).await } else { Ok(()) };
    result.and(ended)
}
