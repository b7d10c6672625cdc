//! `xmlagg`.

use common::datum::Datum;
use types::error::ValueError;
use types::xml;

use super::rows::RowState;
use super::table::RowKind;

pub(crate) fn kinds() -> Vec<(String, RowKind)> {
    let kind = RowKind::new(|_| Box::new(Concatenated(None)), |shape| vec![shape.result]);
    vec![("xmlagg(xml) xml".to_owned(), kind.ordered())]
}

#[derive(Debug)]
struct Concatenated(Option<String>);

impl RowState for Concatenated {
    fn update(&mut self, args: &[Datum]) -> Result<(), ValueError> {
        let Some(Datum::Text(next)) = args.first() else { return Ok(()) };
        match &mut self.0 {
            Some(all) if xml::has_declaration(all) || xml::has_declaration(next) => {
                *all = xml::concatenate([all.as_str(), next])
            }
            Some(all) => all.push_str(next),
            None => self.0 = Some(next.clone()),
        }
        Ok(())
    }

    fn state(&self) -> Vec<Datum> {
        vec![self.0.clone().map_or(Datum::Null, Datum::Text)]
    }

    fn merge(&mut self, state: &[Datum]) -> Result<(), ValueError> {
        self.update(state)
    }

    fn evaluate(&self) -> Result<Datum, ValueError> {
        Ok(self.0.clone().map_or(Datum::Null, Datum::Text))
    }
}
